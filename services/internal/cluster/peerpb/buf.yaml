# The peers' files import the public ones, so both are modules of one workspace.
# The paths are relative to the root of the repository, where sdk/proto/generate.sh runs buf.
version: v2
modules:
  - path: sdk/proto
  - path: services/internal/cluster
    lint:
      use:
        - STANDARD
        - COMMENTS
      except:
        # The package stays varve.v1, because it is part of the paths on which brokers call each other.
        - PACKAGE_DIRECTORY_MATCH
    breaking:
      use:
        - FILE
      except:
        # No program outside this repository can import the Go package.
        - FILE_SAME_GO_PACKAGE
lint:
  use:
    - STANDARD
    - COMMENTS
breaking:
  use:
    - FILE
