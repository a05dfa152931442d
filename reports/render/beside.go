package render

// Beside is a table that compares the impact of each fault on an application between Build and the reference build
// Other. Both builds ran the same plan.
type Beside struct {
	Build   string      `json:"build"`
	Other   string      `json:"other"`
	Rule    string      `json:"rule"`    // describes when Build counts as clearly worse
	Figures []string    `json:"figures"` // titles of the Pairs in each row
	Rows    []BesideRow `json:"rows"`
}

// BesideRow compares the two builds for one fault of one scenario.
type BesideRow struct {
	Scenario string       `json:"scenario"`
	Fault    string       `json:"fault"`
	Pairs    []BesidePair `json:"pairs"`
	Trades   []string     `json:"trades,omitempty"` // regressions that the plan accepts, with reasons
}

// BesidePair is one measurement on both builds: Own on [Beside.Build], and Other on the reference build.
type BesidePair struct {
	Own    float64 `json:"own"`
	Other  float64 `json:"other"`
	Worse  bool    `json:"worse,omitempty"`  // clearly worse, and not an accepted regression
	Traded bool    `json:"traded,omitempty"` // clearly worse, but an accepted regression
}
