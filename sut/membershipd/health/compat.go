package health

import "time"

// GentleLimit is how long a node of release 5da7d72 kept accepting clients after it last saw a quorum.
//
// Deprecated: nodes use [ElectionLimit].
const GentleLimit = 12 * time.Second
