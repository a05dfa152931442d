package trackrecord

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/scenarios/regress"
)

// fillBothNames gives each outcome its present and its former name. Older tables have only one.
func (t trackTable) fillBothNames() {
	fill := func(outcome, showing *regress.Outcome) {
		*outcome = cmp.Or(*outcome, *showing)
		*showing = *outcome
	}
	for i := range t.Rows {
		r := &t.Rows[i]
		fill(&r.Outcome, &r.Showing)
		for j := range r.Controls {
			fill(&r.Controls[j].Outcome, &r.Controls[j].Showing)
		}
	}
}

// writeMutants writes the table of one run of seeded bugs.
func writeMutants(dir string, rows []mutantRow) error {
	b, err := json.MarshalIndent(rows, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the table: %w", err)
	}
	return errors.Join(replaceFile(filepath.Join(dir, "mutants.json"), append(b, '\n')),
		replaceFile(filepath.Join(dir, "mutants.md"), []byte(mutantTable(rows))))
}

func mutantTable(rows []mutantRow) string {
	var b strings.Builder
	b.WriteString("| seeded bug | scenario | caught by | in | witness |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		what, by := r.Bug+": "+r.Mistake, fmt.Sprintf("`%s` (%s)", r.Claim, r.Code)
		switch {
		case r.Bug == cleanBuild && r.Caught:
			what, by = "none: the clean build", "passes"
		case r.Bug == cleanBuild:
			what, by = "none: the clean build", "**does not pass**: "+r.Reason
		case !r.Caught:
			by = "**not caught**: " + r.Reason
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %.0f s | %s |\n", cell(what), r.Scenario, cell(by), r.Seconds, cell(r.Witness))
	}
	return b.String()
}
