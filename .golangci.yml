# `make check` runs the pinned golangci-lint with these settings, in every module.
version: "2"

run:
  build-tags: [system, seaweedfs, deploy, kafka, web, soak, minio, versity, cost]
  relative-path-mode: wd
  allow-serial-runners: true

linters:
  default: none
  enable: [errcheck, govet, ineffassign, staticcheck, unused]

issues:
  # Lines that have not changed since the first release are not reported.
  new-from-rev: 1d48396d13f1d81d89b2bdeda469bcfdf6f0d5ca
  max-issues-per-linter: 0
  max-same-issues: 0
