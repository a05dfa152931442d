// Package load is the list of workloads. Each definition has its clients and the claims about them.
// Scenarios, experiment files and exploration choose from it by name.
package load

import "encoding/json"

// Spec is one workload of a plan, as data.
type Spec struct {
	Do      string          `json:"do"`                // the name of a definition
	To      string          `json:"to,omitempty"`      // a stream, STREAM/consumer, a bucket or a subject
	Account string          `json:"account,omitempty"` // "" for the usual one
	From    string          `json:"from,omitempty"`    // the cluster or node that clients connect to; "" for the hubs
	Args    json.RawMessage `json:"args,omitempty"`    // the definition's options
}
