apiVersion: v2
name: margay
description: A Margay cluster of joined nodes, or of brokers, a control plane and an HTTP gateway
version: 0.15.0
appVersion: 0.15.0
kubeVersion: ">=1.26.0-0"
