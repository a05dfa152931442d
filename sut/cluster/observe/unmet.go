package observe

import "fmt"

// A Condition is one reason why a cluster has not converged. Histories and findings store these values, so they must
// not change.
type Condition string

// The conditions of a cluster and its nodes.
const (
	NodeNotReady      Condition = "node-not-ready"
	NodeSilent        Condition = "node-silent"
	NodeNotPlaceable  Condition = "node-not-placeable"
	BucketMissing     Condition = "bucket-missing"
	BucketNotReady    Condition = "bucket-not-ready"
	MetaMemberMissing Condition = "meta-member-missing"
	MetaLeaderless    Condition = "meta-leaderless"
	MetaLeadersDiffer Condition = "meta-leaders-differ"
	GatewayMissing    Condition = "gateway-missing"
	LeafLinkMissing   Condition = "leaf-link-missing"
)

// The conditions of a stream's replicas.
const (
	ReplicaMissing  Condition = "replica-missing"
	ReplicaLeftOver Condition = "replica-left-over"
	Leaderless      Condition = "leaderless"
	LeadersDiffer   Condition = "leaders-differ"
	ReplicaLags     Condition = "replica-lags"
	LacksLast       Condition = "lacks-last"
	LacksLastEmpty  Condition = "lacks-last-empty" // neither replica has messages, but their last sequences differ
	LacksOld        Condition = "lacks-old"
	LacksMiddle     Condition = "lacks-middle"
	LacksBytes      Condition = "lacks-bytes"
)

// Unmet says what keeps a cluster from converging. The zero value means that nothing does.
type Unmet struct {
	Condition Condition
	Stream    string // as ACCOUNT/STREAM, or the name of a control bucket; "" unless the condition concerns one
	Why       string // the same for people, with nodes and figures
}

func unmet(c Condition, format string, args ...any) Unmet {
	return Unmet{Condition: c, Why: fmt.Sprintf(format, args...)}
}

// of returns u as a condition of the given stream.
func (u Unmet) of(stream string) Unmet {
	u.Stream, u.Why = stream, stream+": "+u.Why
	return u
}
