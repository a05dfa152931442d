package reports

// Beside is a table of what each fault cost an application on one build, beside another with the same plan.
type Beside struct {
	Build   string      `json:"build"`
	Other   string      `json:"other"`
	Rule    string      `json:"rule"`    // when Build is clearly worse, in words
	Figures []string    `json:"figures"` // the titles of the pairs of each row
	Rows    []BesideRow `json:"rows"`
}

// BesideRow is one fault of one scenario.
type BesideRow struct {
	Scenario string       `json:"scenario"`
	Fault    string       `json:"fault"`
	Pairs    []BesidePair `json:"pairs"`
	Trades   []string     `json:"trades,omitempty"` // what the plan accepts, and why
}

// BesidePair is one figure of both builds.
type BesidePair struct {
	Own    float64 `json:"own"`
	Other  float64 `json:"other"`
	Worse  bool    `json:"worse,omitempty"`  // clearly, and beyond any trade
	Traded bool    `json:"traded,omitempty"` // clearly worse, within a trade
}
