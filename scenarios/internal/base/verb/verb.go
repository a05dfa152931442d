// Package verb defines the verbs (step types) of a plan's steps, other than faults and operator actions, and the
// arguments of these steps.
//
// The comments refer to the fields of engine.StepSpec that each verb uses: For, Label, Of, Target and Args.
package verb

import "encoding/json"

// Verbs that engine.Compile accepts.
const (
	Wait          = "wait"         // sleep for the duration For; Label describes the situation meanwhile
	WaitOps       = "wait-ops"     // wait for a [Count] of operations; with Target.Stream, only writes to that stream
	WaitHealthy   = "wait-healthy" // wait for healthy nodes, but continue if a node stays unhealthy
	Converge      = "converge"     // wait until the cluster converges; Label describes the occasion
	Settle        = "settle"       // wait up to For for convergence, then continue in any case
	Mark          = "mark"         // record the current time under the name Label
	Choose        = "choose"       // resolve Target to nodes, which later steps refer to as Label
	Heal          = "heal"         // end the fault whose label is Of
	Start         = "start"        // start Target.Nodes at intervals of For, or all nodes at once if it is empty
	KillAll       = "kill-all"     // send SIGKILL to all nodes, which stay down until Start
	StopAll       = "stop-all"     // like KillAll, but with SIGTERM
	PauseClients  = "pause-clients"
	ResumeClients = "resume-clients"
)

// Verbs of steps that only Go code can create. They describe the step to readers of a plan or a history.
const (
	Form         = "form"          // start the nodes until they form a cluster
	WaitReady    = "wait-ready"    // wait until Target.Nodes are ready
	WaitEvidence = "wait-evidence" // wait for evidence for the claims whose window ends at the mark Label
	StartClients = "start-clients" // start workloads; Args is a [Clients]
	ReadBack     = "read-back"     // stop the clients and read the stored data back
	Inspect      = "inspect"       // record something without changing the cluster
	Lead         = "lead"          // make the node labelled Of the leader of the [Streams] in Args
	Scale        = "scale"         // change the replica count of Target.Stream; Args is a [Scaling]
)

// Count is the argument of [WaitOps]: the number of operations to wait for.
type Count struct {
	Count int `json:"count"`
}

// Clients is the argument of [StartClients]: the workloads to start.
type Clients struct {
	Publishers []string `json:"publishers,omitempty"` // the streams that publishers write to
	Others     []string `json:"others,omitempty"`     // the names of the other workloads
	Objects    []Object `json:"objects,omitempty"`    // the streams and consumers to create for the workloads
}

// Object is a user's stream or consumer.
type Object struct {
	Name   string          `json:"name"`   // "STREAM" or "STREAM/consumer"
	Config json.RawMessage `json:"config"` // in the JetStream API's format
}

// Scaling is the argument of [Scale]: the replica count before and after.
type Scaling struct {
	From int `json:"from"`
	To   int `json:"to"`
}

// Streams is the argument of [Lead]: a list of stream names.
type Streams struct {
	Streams []string `json:"streams"`
}
