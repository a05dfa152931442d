package gate

// SubjectDigest is the former name of [BuildDigest].
//
// Deprecated: use [BuildDigest].
func SubjectDigest(arg string) (string, error) { return BuildDigest(arg) }
