#!/bin/bash
# A seal program for Google Cloud KMS. See docs/guides/seals.md.
# KMS_KEY is a symmetric key: projects/PROJECT/locations/LOCATION/keyRings/RING/cryptoKeys/KEY.
set -euo pipefail
: "${KMS_KEY:?set it in the env of the seal}"

# The tool needs a writable home for its tokens, and must not read the settings of whoever runs this script.
if [ -z "${RUNTIME_DIRECTORY:-}" ]; then
  RUNTIME_DIRECTORY=$(mktemp -d)
  trap 'rm -rf "$RUNTIME_DIRECTORY"' EXIT
fi
export HOME=$RUNTIME_DIRECTORY PATH
# Otherwise every call leaves a log file.
export CLOUDSDK_CORE_DISABLE_FILE_LOGGING=true CLOUDSDK_COMPONENT_MANAGER_DISABLE_UPDATE_CHECK=true

kms() { gcloud kms "$1" --key "$KMS_KEY" --plaintext-file - --ciphertext-file - --quiet; }

case ${1:-} in
wrap) kms encrypt ;;
unwrap) kms decrypt ;;
*) echo "usage: $0 wrap|unwrap" >&2 && exit 2 ;;
esac
