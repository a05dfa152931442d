package spelling

import "embed"

// Source is this package's source code. The checkers depend on the package, so it is part of the digest that
// identifies their version.
//
// The files are listed by name because a pattern would also match tests. The daemon imports this package, and
// its binary must not change when a test does.
//
//go:embed duration.go file.go size.go source.go spelling.go time.go variables.go
var Source embed.FS
