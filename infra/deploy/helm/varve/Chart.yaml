apiVersion: v2
name: varve
description: A cluster of Varve brokers with TLS and tokens
type: application
version: 0.1.0
appVersion: dev
kubeVersion: ">=1.27.0-0"
sources: [https://github.com/varve-io/varve]
