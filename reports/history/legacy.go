package history

// firstFormat is the layout of the first release.
const firstFormat = "unibus-history/1"

// upgrade gives a record in firstFormat the words of [Format].
func (h *History) upgrade() {
	for i := range h.Events {
		if h.Events[i].Stage == "bystander" {
			h.Events[i].Stage = StageOthers
		}
	}
}
