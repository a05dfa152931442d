package gate

// SubjectDigest was renamed.
//
// Deprecated: use [BuildDigest].
func SubjectDigest(arg string) (string, error) { return BuildDigest(arg) }
