package bench

import "github.com/unibus/unibus/reports/stats"

// Ratio has moved.
//
// Deprecated: use [stats.Ratio].
type Ratio = stats.Ratio

// Spread has moved.
//
// Deprecated: use [stats.Spread].
type Spread = stats.Spread
