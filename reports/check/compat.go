package check

import "github.com/unibus/unibus/reports/history"

// This file keeps code that was written for release 5da7d72 compiling. It forwards the names that were renamed since,
// and the Check method that [Judge] has replaced. Only the checkers of that release need the method; do not add it to
// new ones.

// CodeBystanderHit was renamed.
//
// Deprecated: use [CodeOthersAffected].
const CodeBystanderHit = CodeOthersAffected

// CodeIdle was renamed.
//
// Deprecated: use [CodeWorkloadIdle].
const CodeIdle = CodeWorkloadIdle

// WrongDisable was renamed.
//
// Deprecated: use [WrongNoDisable].
const WrongDisable = WrongNoDisable

// WrongNobody was renamed.
//
// Deprecated: use [WrongNoLogins].
const WrongNobody = WrongNoLogins

// WrongRoleNever was renamed.
//
// Deprecated: use [WrongNoPublish].
const WrongRoleNever = WrongNoPublish

// Check judges a history.
//
// Deprecated: use [Judge].
func (c ACL) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Appends) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Availability) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c CASSerialized) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c ClientGaps) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Connections) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Consumers) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Converged) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c CoreDelivered) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Deduplication) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Effect) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Faults) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c HealthCheck) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c HealthTruth) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c KVDurable) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c KVLinearizable) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Latency) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Measured) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c NoAck) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Preconditions) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c ReplicaAgreement) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c StaleReads) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c StreamAccounting) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c StreamMetadata) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c Users) Check(h *history.History) Result { return Judge(c, h) }

// Check judges a history.
//
// Deprecated: use [Judge].
func (c WorkQueue) Check(h *history.History) Result { return Judge(c, h) }
