package trackrecord

import (
	"cmp"
	"encoding/json"

	"github.com/unibus/unibus/scenarios/regress"
)

// readShowing fills in the outcomes of a table that stores them under the key "showing", as the earliest tables do. t
// must have been decoded from the same text.
func (t *trackTable) readShowing(text []byte) error {
	var stored struct {
		Rows []struct {
			Showing  regress.Outcome `json:"showing"`
			Controls []struct {
				Showing regress.Outcome `json:"showing"`
			} `json:"controls"`
		} `json:"rows"`
	}
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	for i, storedRow := range stored.Rows {
		row := &t.Rows[i]
		row.Outcome = cmp.Or(row.Outcome, storedRow.Showing)
		for j, control := range storedRow.Controls {
			row.Controls[j].Outcome = cmp.Or(row.Controls[j].Outcome, control.Showing)
		}
	}
	return nil
}
