package checkup

import (
	"slices"
	"strings"
)

var subjectChecks = []check{
	{
		id: "subjects-overlap", about: "overlapping subjects", needs: accountAccess, passes: true, judge: subjectsOverlap,
		severity: Warning, problem: "Subjects overlap that must not: a message is stored or processed twice",
	},
	{
		id: "filter-unmatched", about: "filters", needs: accountAccess, judge: ofConsumers(filterUnmatched),
		severity: Warning, problem: "Consumers filter for subjects that their stream does not take",
	},
}

// subjectTree finds overlapping subjects without comparing every pair.
type subjectTree struct {
	next  map[string]*subjectTree
	owner string // of the subject that ends here
}

func (t *subjectTree) add(owner string, subjects []string) {
	for _, subject := range subjects {
		at := t
		for token := range strings.SplitSeq(subject, ".") {
			if at.next == nil {
				at.next = map[string]*subjectTree{}
			}
			if at.next[token] == nil {
				at.next[token] = &subjectTree{}
			}
			at = at.next[token]
		}
		at.owner = owner
	}
}

// overlap returns the least owner whose subject shares a message with this one, or "".
func (t *subjectTree) overlap(subject string) (owner string) {
	if t == nil {
		return ""
	}
	if subject == "" {
		return t.owner
	}
	take := func(o string) {
		if o != "" && (owner == "" || o < owner) {
			owner = o
		}
	}
	take(t.next[">"].overlap(""))
	token, rest, _ := strings.Cut(subject, ".")
	if token != "*" && token != ">" {
		take(t.next[token].overlap(rest))
		take(t.next["*"].overlap(rest))
		return owner
	}
	for _, child := range t.next {
		take(child.overlap(rest))
		if token == ">" {
			take(child.overlap(">"))
		}
	}
	return owner
}

// claim adds subjects, and returns one of them that overlaps with those of an earlier owner.
func (t *subjectTree) claim(owner string, subjects []string) (subject, other string) {
	defer t.add(owner, subjects)
	for _, subject := range subjects {
		if other := t.overlap(subject); other != "" {
			return subject, other
		}
	}
	return "", ""
}

// includes reports whether filter selects all that subject does.
func includes(filter, subject string) bool {
	if filter == "" || subject == "" {
		return filter == subject
	}
	f, filter, _ := strings.Cut(filter, ".")
	s, subject, _ := strings.Cut(subject, ".")
	if f == ">" {
		return true
	}
	tokenIncluded := f == s || f == "*" && s != ">"
	return tokenIncluded && includes(filter, subject)
}

// stored lists the subjects that new messages of the stream can have.
func (c *streamConfig) stored() []string {
	if c.Mirror != nil || len(c.Sources) > 0 || c.Transform != nil || len(c.Subjects) == 0 {
		return []string{">"}
	}
	return c.Subjects
}

// selectedBy reports whether the filters select every message of the stream. No filter does.
func (c *streamConfig) selectedBy(filters []string) bool {
	return len(filters) == 0 || !slices.ContainsFunc(c.stored(), func(subject string) bool {
		return !slices.ContainsFunc(filters, func(f string) bool { return includes(f, subject) })
	})
}

// unmatched returns the filters that select no new message of the stream.
func (c *streamConfig) unmatched(filters []string) []string {
	if len(filters) == 0 {
		return nil
	}
	var t subjectTree
	t.add(c.Name, c.stored())
	return slices.DeleteFunc(slices.Clone(filters), func(f string) bool { return t.overlap(f) != "" })
}

func filterUnmatched(c consumerView) []violation {
	if filters := c.of.Config.unmatched(c.Config.filters()); len(filters) > 0 {
		return violated("correct the filter (`nats consumer edit STREAM CONSUMER`) or the stream's subjects",
			"it selects %s, and the stream takes %s", list(filters), list(c.of.Config.Subjects))
	}
	return nil
}

func subjectsOverlap(s *snapshot) []Finding {
	accounts := map[streamKey]*subjectTree{}
	return ofStreams(func(v streamView) []violation {
		k := v.key()
		if k.name = ""; accounts[k] == nil {
			accounts[k] = &subjectTree{}
		}
		if subject, other := accounts[k].claim(v.Config.Name, v.Config.Subjects); other != "" {
			return violated("leave the subject to one stream: `nats stream edit STREAM`", "%s also goes to %s", subject, other)
		}
		return nil
	}, queueShared)(s)
}

func queueShared(v streamView) []violation {
	if v.Config.Retention != "workqueue" {
		return nil
	}
	var t subjectTree
	for _, c := range v.consumers() {
		filters := c.Config.filters()
		if c.Config.AckPolicy != "explicit" {
			continue // of a mirror or source
		} else if len(filters) == 0 {
			filters = []string{">"}
		}
		if subject, other := t.claim(c.Name, filters); other != "" {
			return violated("give the consumers of a work queue distinct filters: `nats consumer report STREAM`",
				"its consumers %s and %s both select %s", other, c.Name, subject)
		}
	}
	return nil
}
