apiVersion: v2
name: quorate
description: The services that one organisation runs in a Quorate cluster
version: 0.3.0
appVersion: 0.3.0
# Earlier versions may not apply fsGroup to a ReadWriteOncePod volume.
kubeVersion: ">=1.32.0-0"
