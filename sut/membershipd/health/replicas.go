package health

// Replicas describes how this node's streams and consumers compare with their other replicas.
type Replicas struct {
	Differ     List   `json:"differ"`
	Healed     List   `json:"healed"`     // since the process started
	Kept       List   `json:"kept"`       // files with messages of healed replicas, until a person removes them
	ReadBytes  int64  `json:"read_bytes"` // since the process started
	Uncompared uint64 `json:"uncompared"` // sequences whose contents this node is due to compare
}
