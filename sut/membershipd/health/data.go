package health

import (
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
)

const (
	// CensusLimit is for the start of the last look at all streams and consumers.
	CensusLimit = 5 * time.Second
	// listed is how many streams and consumers a list names.
	listed = 20
)

// Data describes the streams and consumers of all accounts as one node sees them. Its lists name
// them like "stream BUS/ORDERS" and "consumer BUS/ORDERS/billing", the streams first.
type Data struct {
	// Examined is false while the node may not know all of them. The lists can then lack some.
	Examined  bool `json:"examined"`
	Streams   int  `json:"streams"`   // in the cluster
	Consumers int  `json:"consumers"` // in the cluster, without those of Ephemeral
	// Ephemeral counts the users' consumers that end with their node, and that clients create
	// again. They are in no list.
	Ephemeral int `json:"ephemeral"`
	// OnlyHere names the first of those that have no quorum without this node: R1 and R2.
	OnlyHere      []string `json:"only_here,omitempty"`
	OnlyHereCount int      `json:"only_here_count"`
	Unreplicated  List     `json:"unreplicated"` // in the cluster: fewer than three replicas
	NoQuorum      List     `json:"no_quorum"`    // in the cluster: too many of their nodes are down
	Leaderless    List     `json:"leaderless"`   // on this node: no leader, although enough nodes are up
	Behind        List     `json:"behind"`       // on this node: the copy is missing or not current
}

// List counts streams and consumers, and describes the first of them.
type List struct {
	Count int      `json:"count"`
	First []string `json:"first,omitempty"`
}

// Add counts one more. It calls describe only if the list has room. Descriptions contain names that users chose, so Add
// escapes the characters that could control an operator's terminal.
func (l *List) Add(describe func() string) {
	if l.Count++; len(l.First) < listed {
		l.First = append(l.First, escapeControls(describe()))
	}
}

func escapeControls(s string) string {
	var escaped strings.Builder
	for _, r := range s {
		if strconv.IsPrint(r) {
			escaped.WriteRune(r)
		} else {
			escaped.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return escaped.String()
}

// DataFacts is the last look at all streams and consumers.
type DataFacts struct {
	Data
	Age time.Duration // since the look began
}

// judgeData refuses unless the node is known to have all of its copies. What is wrong on other
// nodes is no reason: a stream whose only node is dead leaves the others healthy.
func (j *Judgement) judgeData(f Facts) {
	if f.Data == nil {
		return
	}
	j.Data = f.Data.Data
	current := fresh(f.Data.Age, CensusLimit)
	j.Data.Examined = j.Data.Examined && current
	switch {
	case f.Data.Age != Never && !current:
		j.refuse("the streams and consumers were last checked %s ago", ago(f.Data.Age))
	case !j.Data.Examined && j.Serves: // otherwise the reason is given already
		j.refuse("this node does not know all streams and consumers yet")
	}
	for _, l := range []List{j.Data.Behind, j.Data.Leaderless} {
		j.Reasons = append(j.Reasons, l.First...)
		if more := l.Count - len(l.First); more > 0 {
			j.refuse("and %s", english.Plural(more, "more stream or consumer", "more streams and consumers"))
		}
	}
}
