apiVersion: v2
name: hostd
description: A cluster of hostd, which runs WebAssembly plugins as a replicated state machine
version: 0.1.0
# The image has no shell, so the pause before a stop needs the kubelet's own `sleep`.
kubeVersion: ">=1.30.0-0"
