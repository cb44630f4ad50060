version: v2
plugins:
  - local: ["go", "tool", "-modfile=sdk/proto/tools.mod", "protoc-gen-go"]
    out: services/internal/cluster
    opt: paths=source_relative
  - local: ["go", "tool", "-modfile=sdk/proto/tools.mod", "protoc-gen-connect-go"]
    out: services/internal/cluster
    opt: [paths=source_relative, simple, package_suffix]
