package store

import "context"

// Program is an S3 server that `go install` builds. [Install] needs only the first three
// fields, and takes any other program too.
type Program struct {
	Name    string // of its binary
	Package string // that the binary is built from
	Version string // of its module, pinned
	Health  string // path at which it says that it takes requests
	// Command tells how to serve a directory on an address, HOST:PORT: arguments, and
	// variables added to a small environment.
	Command func(address, dir, accessKey, secretKey string) (args, env []string)
	// Find, unless it is nil, looks for an installed binary. [Start] then need not build one.
	Find func() (string, error)
}

// Binary returns the path of the installed binary, or else of the one that [Install] builds.
func (p Program) Binary(ctx context.Context) (string, error) {
	if p.Find != nil {
		if path, err := p.Find(); err == nil {
			return path, nil
		}
	}
	return Install(ctx, p)
}

// module is the program as `go install` takes it.
func (p Program) module() string { return p.Package + "@" + p.Version }
