package check

// Corruptions returns the self-tests of a checker.
func Corruptions(c Checker) []Corruption { return append(c.corruptions(), completeBeforeInvoke) }

// Harms is the table of harm.go.
var Harms = harms
