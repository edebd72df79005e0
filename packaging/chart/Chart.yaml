apiVersion: v2
name: etcd-swift
description: A cluster of etcd-swift, a replacement for etcd, with automatic bootstrap and repair
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd]
