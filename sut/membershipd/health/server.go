package health

// Server describes the embedded nats-server, and what the daemon does against its bugs.
type Server struct {
	Version  string `json:"version"`
	Untested bool   `json:"untested"` // the daemon's tests have not run with this version

	// MissingFixes counts the bugs that the version FixedIn fixes, and that no workaround prevents.
	MissingFixes int      `json:"missing_fixes"`
	FixedIn      string   `json:"fixed_in,omitempty"`
	Bugs         []string `json:"bugs,omitempty"` // describes them; omitted in a Status

	Workarounds []Workaround `json:"workarounds"`
}

// Values of Workaround.State.
const (
	WorkaroundOn        = "on"
	WorkaroundOff       = "off"        // disabled by the operator
	WorkaroundNotNeeded = "not needed" // the embedded server has the fix
)

// Workaround is one of the daemon's measures against a bug of nats-server.
type Workaround struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Actions uint64 `json:"actions"` // how often it has stepped in since the process started

	// A Status omits the rest.
	Harm    string `json:"harm,omitempty"`     // loss, outage, wrong result or minor
	Bug     string `json:"bug,omitempty"`      // what plain nats-server does
	FixedIn string `json:"fixed_in,omitempty"` // the first version of nats-server without the bug
	Kept    string `json:"kept,omitempty"`     // why it stays on with that version
}
