package reports

// Internals for the external tests.
var (
	RunChecker = runChecker
	Finite     = finite
)
