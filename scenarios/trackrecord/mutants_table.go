package trackrecord

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/sut/base/durable"
)

// writeMutants writes the results of one run of the seeded bugs to mutants.json and mutants.md in dir.
func writeMutants(dir string, rows []mutantRow) error {
	b, err := json.MarshalIndent(rows, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the table: %w", err)
	}
	return errors.Join(durable.ReplaceShared(filepath.Join(dir, "mutants.json"), append(b, '\n')),
		durable.ReplaceShared(filepath.Join(dir, "mutants.md"), []byte(mutantTable(rows))))
}

// mutantTable formats the results as a Markdown table.
func mutantTable(rows []mutantRow) string {
	var b strings.Builder
	b.WriteString("| seeded bug | scenario | caught by | in | witness |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		what, by := r.Bug+": "+r.Mistake, fmt.Sprintf("`%s` (%s)", r.Claim, r.Code)
		switch {
		// The clean build is the control without a bug. For that row, Caught means that the scenario passed.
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
