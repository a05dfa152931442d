package health

// Server describes the embedded nats-server, and the daemon's workarounds for its bugs.
type Server struct {
	Version  string `json:"version"`
	Untested bool   `json:"untested"` // the daemon has not been tested with this version

	// MissingFixes is the number of known bugs in this version that have no workaround. Version FixedIn fixes them.
	MissingFixes int      `json:"missing_fixes"`
	FixedIn      string   `json:"fixed_in,omitempty"`
	Bugs         []string `json:"bugs,omitempty"` // descriptions of those bugs; omitted in a Status

	Workarounds []Workaround `json:"workarounds"`
}

// Values of Workaround.State.
const (
	WorkaroundOn        = "on"
	WorkaroundOff       = "off"        // disabled by the operator
	WorkaroundNotNeeded = "not needed" // the embedded server has the fix
)

// Workaround describes one of the daemon's workarounds for a nats-server bug.
type Workaround struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Actions uint64 `json:"actions"` // how often it has acted since the process started

	// The remaining fields are omitted in a Status.
	Harm    string `json:"harm,omitempty"`     // loss, outage, wrong result or minor
	Bug     string `json:"bug,omitempty"`      // what nats-server does without the workaround
	FixedIn string `json:"fixed_in,omitempty"` // the first version of nats-server without the bug
	Kept    string `json:"kept,omitempty"`     // why the workaround stays enabled even with that version
}
