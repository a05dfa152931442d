package reports

import "github.com/unibus/unibus/reports/history"

// Subject was renamed.
//
// Deprecated: use [Build].
type Subject = Build

// Judged was renamed.
//
// Deprecated: use [ClaimResult].
type Judged = ClaimResult

// ControlRun was renamed.
//
// Deprecated: use [SelfTest].
type ControlRun = SelfTest

// VerifyReport was renamed.
//
// Deprecated: use [Verification].
type VerifyReport = Verification

// Whole was renamed.
//
// Deprecated: use [JoinedRun].
type Whole = JoinedRun

// ErrParts was renamed.
//
// Deprecated: use [ErrShards].
var ErrParts = ErrShards

// CodeRefused was renamed.
//
// Deprecated: use [CodeRejected].
const CodeRefused = CodeRejected

// FaultRun has moved.
//
// Deprecated: use [history.FaultRun].
type FaultRun = history.FaultRun

// Faults has moved.
//
// Deprecated: use [history.Faults].
func Faults(h *history.History) []FaultRun { return history.Faults(h) }

// Control was renamed.
//
// Deprecated: use [Claim.NegativeControl].
func (c Claim) Control() bool { return c.NegativeControl() }

// Judge judges the sealed bundle in dir.
//
// Deprecated: use [Open] and [Sealed.Judge].
func Judge(dir string) (Proof, error) {
	s, err := Open(dir)
	if err != nil {
		return Proof{}, err
	}
	return s.Judge()
}
