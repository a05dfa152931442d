package cluster

// Subject was renamed.
//
// Deprecated: use [Build].
type Subject = Build
