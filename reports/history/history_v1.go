package history

// firstFormat identifies the history file format of the first release.
const firstFormat = "unibus-history/1"

// upgrade converts a history in firstFormat to the current [Format], in which one fault stage was
// renamed.
func (h *History) upgrade() {
	for i := range h.Events {
		if h.Events[i].Stage == "bystander" {
			h.Events[i].Stage = StageOthers
		}
	}
}
