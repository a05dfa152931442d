package spelling

import "embed"

// Source is the code of this package. The checkers use it, so it is part of their digest.
//
// The files are listed by name because a pattern would also match tests. The daemon imports this package, and
// its binary must not change when a test does.
//
//go:embed duration.go file.go release.go size.go source.go spelling.go time.go variables.go
var Source embed.FS
