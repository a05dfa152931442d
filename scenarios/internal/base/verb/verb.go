// Package verb names the steps that are neither faults nor operator actions. The comments name the
// fields of engine.StepSpec that each one has.
package verb

import "encoding/json"

// Verbs that engine.Compile takes.
const (
	Wait          = "wait"         // For; Label says what is the case meanwhile
	WaitOps       = "wait-ops"     // Args are a [Count]; with Target.Stream only writes to it count
	WaitHealthy   = "wait-healthy" // the steps go on if a node is not
	Converge      = "converge"     // Label says when
	Settle        = "settle"       // For limits a wait for convergence, after which the steps go on
	Mark          = "mark"         // Label
	Choose        = "choose"       // Label names the nodes of Target for later steps
	Heal          = "heal"         // Of
	Start         = "start"        // Target.Nodes, For apart; all at once if there are none
	KillAll       = "kill-all"     // the nodes stay down until Start
	StopAll       = "stop-all"     // the same with SIGTERM
	PauseClients  = "pause-clients"
	ResumeClients = "resume-clients"
)

// Verbs of steps that only Go code can make. They tell readers of a plan or a history what happens.
const (
	Form         = "form"          // start the nodes until they form a cluster
	WaitReady    = "wait-ready"    // Target.Nodes
	WaitEvidence = "wait-evidence" // for the claims whose window ends at the mark Label
	StartClients = "start-clients" // Args are [Clients]
	ReadBack     = "read-back"     // also stops the clients
	Inspect      = "inspect"       // records something, and changes nothing
	Lead         = "lead"          // makes the node Of lead; Args are [Streams]
	Scale        = "scale"         // changes the replicas of Target.Stream; Args are a [Scaling]
)

// Count is the number of operations to wait for.
type Count struct {
	Count int `json:"count"`
}

// Clients are the workloads that a step starts.
type Clients struct {
	Publishers []string `json:"publishers,omitempty"` // their streams
	Others     []string `json:"others,omitempty"`     // their names
	Objects    []Object `json:"objects,omitempty"`    // that are created for them
}

// Object is a user's stream or consumer.
type Object struct {
	Name   string          `json:"name"`   // "STREAM" or "STREAM/consumer"
	Config json.RawMessage `json:"config"` // as the JetStream API has it
}

// Scaling is a change of the number of replicas.
type Scaling struct {
	From int `json:"from"`
	To   int `json:"to"`
}

// Streams are the names of streams.
type Streams struct {
	Streams []string `json:"streams"`
}
