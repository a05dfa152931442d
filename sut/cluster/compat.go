package cluster

// Subject is the former name of [Build].
//
// Deprecated: use [Build].
type Subject = Build
