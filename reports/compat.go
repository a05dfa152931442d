package reports

import "github.com/unibus/unibus/reports/history"

// Subject is the former name of [Build].
//
// Deprecated: use [Build].
type Subject = Build

// Judged is the former name of [ClaimResult].
//
// Deprecated: use [ClaimResult].
type Judged = ClaimResult

// ControlRun is the former name of [SelfTest].
//
// Deprecated: use [SelfTest].
type ControlRun = SelfTest

// VerifyReport is the former name of [Verification].
//
// Deprecated: use [Verification].
type VerifyReport = Verification

// Whole is the former name of [JoinedRun].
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

// Judge checks the claims of the sealed bundle in dir.
//
// Deprecated: use [Open] and [Sealed.Judge].
func Judge(dir string) (Proof, error) {
	s, err := Open(dir)
	if err != nil {
		return Proof{}, err
	}
	return s.Judge()
}
