// Package health decides whether a node is ready.
//
// [Judge] is a pure function from observed [Facts] to a [Judgement]. So every way in which a node
// can misjudge itself is a row in a table of tests. The package does not use NATS.
package health

// Status is a node's description of itself: the JSON of /statusz and of cluster.status in the
// control API.
type Status struct {
	Node        string   `json:"node"`
	Version     string   `json:"version"`
	Digest      string   `json:"digest"` // "sha256:<hex>" of the running binary
	Ready       bool     `json:"ready"`
	Reason      string   `json:"reason"`  // the first of Reasons; "" when ready
	Reasons     []string `json:"reasons"` // why the node is not ready
	ClusterSize int      `json:"cluster_size"`
	Quorum      Quorum   `json:"quorum"`
	MetaLeader  string   `json:"meta_leader"`
	Peers       []Peer   `json:"peers"`   // the other nodes
	Buckets     []Bucket `json:"buckets"` // the six control-plane buckets
	Audit       Bucket   `json:"audit"`   // the audit stream
	Posture     Posture  `json:"posture"`
	Access      Access   `json:"access"`
	TLS         TLS      `json:"tls"`
	Store       Store    `json:"store"`
	Data        Data     `json:"data,omitzero"` // all streams and consumers; omitted while none are known
	Replicas    Replicas `json:"replicas,omitzero"`
	Limits      []Limit  `json:"limits,omitempty"` // those that were examined
	Serves      bool     `json:"serves,omitempty"` // ready, or it lacks only copies of streams
	Server      Server   `json:"server,omitzero"`  // omitted by earlier releases
	// since the start of the last successful write through a quorum; -1 for never
	ProbeSeconds  float64 `json:"probe_seconds"`
	AgeSeconds    float64 `json:"age_seconds"`    // since the judgement
	UptimeSeconds float64 `json:"uptime_seconds"` // since the process started
}

// Access describes what this node knows of the users.
type Access struct {
	Loaded      bool              `json:"loaded"` // all records were read since the process started
	Users       int               `json:"users"`
	Roles       int               `json:"roles"` // including the built-in ones
	Rooms       int               `json:"rooms"`
	Members     int               `json:"members"`
	Quarantined []Quarantined     `json:"quarantined"` // the first of them
	Quarantines int               `json:"quarantines"` // how many
	Applied     map[string]uint64 `json:"applied"`     // last revision by bucket: users, roles, rooms, members
	AgeSeconds  float64           `json:"age_seconds"` // since the users were last known to be current; -1 for never
	Stale       bool              `json:"stale"`       // too old to let users in
	Sessions    int               `json:"sessions"`    // open connections of users
	Rewinds     uint64            `json:"rewinds"`     // buckets that were read anew because they went backwards
	Seed        string            `json:"seed"`        // what became of the seed file; "" without one
}

// Quarantined is a stored record that this build does not understand. It grants nothing.
type Quarantined struct {
	Bucket   string `json:"bucket"`
	Key      string `json:"key"`
	Revision uint64 `json:"revision"`
	Why      string `json:"why"`
}

// Quorum counts the nodes that take part, including this one.
type Quorum struct {
	Have int `json:"have"`
	Need int `json:"need"`
}

// Peer is another node as this one sees it.
type Peer struct {
	Name        string  `json:"name"`
	SeenSeconds float64 `json:"seen_seconds"` // since its last sign; -1 for never since the process started
	Current     bool    `json:"current"`      // it counts towards the quorum
	Connected   bool    `json:"connected"`    // there is a route to it
	// new streams can be placed on it: it published its statistics since the newest route came up
	Placeable bool `json:"placeable"`
	// ClockAheadSeconds is how far this node's clock is ahead of the peer's, within a second; null
	// if unknown.
	ClockAheadSeconds *float64 `json:"clock_ahead_seconds"`
}

// Bucket is a control-plane bucket, or the audit stream, as this node sees it.
type Bucket struct {
	Name         string `json:"name"`
	Leader       string `json:"leader"`
	Replicas     int    `json:"replicas"`
	WantReplicas int    `json:"want_replicas"`
	Current      bool   `json:"current"` // it takes writes, and this node's replica (if any) is current
	// entries that this node's replica is behind; on the leader, the slowest replica
	Lag      uint64 `json:"lag"`
	Exists   bool   `json:"exists"`
	Local    bool   `json:"local"`     // this node has a replica
	Bytes    uint64 `json:"bytes"`     // used, including history
	MaxBytes uint64 `json:"max_bytes"` // limit; 0 if unknown
}

// Values of Posture.State.
const (
	PostureOK       = "OK"
	PostureDegraded = "DEGRADED"
)

// Posture describes what the cluster can bear, not whether it serves now.
type Posture struct {
	State    string `json:"state"` // DEGRADED: the loss of one more node may stop the control plane
	Why      string `json:"why"`
	Enforce  bool   `json:"enforce"`
	TLS      bool   `json:"tls"`
	ACL      bool   `json:"acl"`
	Sync     string `json:"sync"`
	Replicas int    `json:"replicas"` // in effect: the larger of the flag and the cluster-wide setting
}

// Store describes what the audit found before the embedded server started, and the scrub since.
type Store struct {
	Policy       string   `json:"policy"`        // repair, salvage, halt or ignore
	AuditedBytes int64    `json:"audited_bytes"` // read; 0 for a new store
	AuditSeconds float64  `json:"audit_seconds"`
	Damaged      []string `json:"damaged"`  // what is not repaired yet, in words
	Repaired     []string `json:"repaired"` // what was made whole before this start
	// messages that no repair could bring back, until a person removes what is kept of them
	Lost []string `json:"lost"`
	// where the latest of these repairs keeps files, below the data directory; "" if none keeps any
	Kept    string   `json:"kept"`
	Rebuilt []string `json:"rebuilt"` // the former name of Repaired
	Partial bool     `json:"partial"` // the audit ran out of time; only nodes of release 5da7d72 do that
	Scrub   Scrub    `json:"scrub,omitzero"`
	// Encrypted means that the node has a key for its store. Releases up to 0.8.0 do not report it.
	Encrypted bool `json:"encrypted,omitempty"`
}
