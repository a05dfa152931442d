package health

// Replicas reports the results of comparing this node's stream and consumer replicas with their peers.
type Replicas struct {
	Differ     List   `json:"differ"`     // replicas that differ from their peers
	Healed     List   `json:"healed"`     // replicas resynced since the process started
	Kept       List   `json:"kept"`       // files of quarantined messages, until an operator removes them
	ReadBytes  int64  `json:"read_bytes"` // since the process started
	Uncompared uint64 `json:"uncompared"` // number of sequences whose contents this node has yet to compare
}
