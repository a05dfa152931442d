package judge

// Internals for the external tests.
var (
	RunChecker = runChecker
	Finite     = finite
)
