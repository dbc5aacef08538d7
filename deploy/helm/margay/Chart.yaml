apiVersion: v2
name: margay
description: A Margay cluster of joined nodes, or of brokers, a control plane and an HTTP gateway
version: 0.14.0
appVersion: 0.14.0
kubeVersion: ">=1.26.0-0"
