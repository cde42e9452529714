#!/bin/bash
# A seal program for Azure Key Vault. See docs/guides/seals.md.
# KMS_KEY is one version of an RSA key: https://VAULT.vault.azure.net/keys/KEY/VERSION.
set -euo pipefail
# The ciphertext does not name its key version, so a seal on the latest version would be lost at the next rotation.
if [[ ${KMS_KEY:-} != https://*/keys/?*/?* ]]; then echo "KMS_KEY must be the URL of a key, with its version" >&2 && exit 2; fi

# The tool needs a writable home for its tokens, and must not read the settings of whoever runs this script.
if [ -z "${RUNTIME_DIRECTORY:-}" ]; then
  RUNTIME_DIRECTORY=$(mktemp -d)
  trap 'rm -rf "$RUNTIME_DIRECTORY"' EXIT
fi
export HOME=$RUNTIME_DIRECTORY PATH
# Otherwise every call leaves a log file.
export AZURE_LOGGING_ENABLE_LOG_FILE=false AZURE_CORE_COLLECT_TELEMETRY=false

# Uses the workload identity of a pod, or else the managed identity of the machine.
log_in() {
  local identity=(--identity ${AZURE_CLIENT_ID:+--client-id "$AZURE_CLIENT_ID"})
  if [ -n "${AZURE_FEDERATED_TOKEN_FILE:-}" ]; then
    identity=(--service-principal --username "$AZURE_CLIENT_ID" --tenant "$AZURE_TENANT_ID" --federated-token "@$AZURE_FEDERATED_TOKEN_FILE")
  fi
  az login "${identity[@]}" --allow-no-subscriptions --output none </dev/null
}

# az replaces @- with its standard input, so the key is in no argument.
kms() {
  log_in
  base64 --wrap 0 |
    az keyvault key "$1" --id "$KMS_KEY" --algorithm RSA-OAEP-256 --data-type base64 --value @- --query result --output tsv |
    base64 --decode
}

case ${1:-} in
wrap) kms encrypt ;;
unwrap) kms decrypt ;;
*) echo "usage: $0 wrap|unwrap" >&2 && exit 2 ;;
esac
