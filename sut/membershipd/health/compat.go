package health

import "time"

// GentleLimit is how long release 5da7d72 took clients after the last sight of a quorum.
//
// Deprecated: nodes go by [ElectionLimit].
const GentleLimit = 12 * time.Second
