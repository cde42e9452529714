#!/bin/bash
# A seal program for AWS KMS. KMS_KEY is the ARN of a symmetric key. See docs/guides/seals.md.
set -euo pipefail
: "${KMS_KEY:?set it in the env of the seal}"

# The tool needs a writable home for its tokens, and must not read the settings of whoever runs this script.
if [ -z "${RUNTIME_DIRECTORY:-}" ]; then
  RUNTIME_DIRECTORY=$(mktemp -d)
  trap 'rm -rf "$RUNTIME_DIRECTORY"' EXIT
fi
export HOME=$RUNTIME_DIRECTORY PATH
# A profile with cli_history would write the key to this file. It cannot be created, so aws fails first.
export AWS_CLI_HISTORY_FILE=/dev/null/disable-cli_history/history.db

# Before version 2.13, aws ignores AWS_ENDPOINT_URL.
kms() { aws kms "$@" --key-id "$KMS_KEY" --output text ${AWS_ENDPOINT_URL:+--endpoint-url "$AWS_ENDPOINT_URL"} | base64 --decode; }

case ${1:-} in
wrap) kms encrypt --plaintext fileb:///dev/stdin --query CiphertextBlob ;;
unwrap) kms decrypt --ciphertext-blob fileb:///dev/stdin --query Plaintext ;;
*) echo "usage: $0 wrap|unwrap" >&2 && exit 2 ;;
esac
