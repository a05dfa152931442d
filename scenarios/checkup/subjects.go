package checkup

import (
	"slices"
	"strings"
)

// This file matches NATS subjects with wildcards against each other, and has two checks that rely
// on that: for subjects that overlap, and for filters that match nothing.

// subjectChecks are this file's entries in the table of checks.
var subjectChecks = []check{
	{
		id: "subjects-overlap", needs: accountAccess, mayBeTransient: true,
		judge:    subjectsOverlap,
		severity: Warning, problem: "Subjects or filters overlap: a message is stored or processed twice",
	},
	{
		id: "filter-unmatched", needs: accountAccess, judge: forEachConsumer(filterUnmatched),
		severity: Warning, problem: "Consumers have filters that match none of their stream's subjects",
	},
}

// subjectTree is a trie of subject tokens. It finds overlapping subjects without comparing every
// pair. Each subject has an owner, which is the name of a stream or consumer.
type subjectTree struct {
	children map[string]*subjectTree
	owner    string // set if a subject ends at this node
}

func (t *subjectTree) add(owner string, subjects []string) {
	for _, subject := range subjects {
		at := t
		for token := range strings.SplitSeq(subject, ".") {
			if at.children == nil {
				at.children = map[string]*subjectTree{}
			}
			if at.children[token] == nil {
				at.children[token] = &subjectTree{}
			}
			at = at.children[token]
		}
		at.owner = owner
	}
}

// overlappingOwner returns the owner of a subject in the tree that overlaps subject, or "" if there
// is none. Both subjects may contain wildcards. Of several owners, it returns the one that sorts
// first, so that the result does not depend on map order.
func (t *subjectTree) overlappingOwner(subject string) (owner string) {
	if t == nil {
		return ""
	}
	if subject == "" {
		return t.owner
	}
	consider := func(o string) {
		if o != "" && (owner == "" || o < owner) {
			owner = o
		}
	}
	consider(t.children[">"].overlappingOwner("")) // a ">" in the tree matches the whole rest
	token, rest, _ := strings.Cut(subject, ".")
	if token != "*" && token != ">" {
		consider(t.children[token].overlappingOwner(rest))
		consider(t.children["*"].overlappingOwner(rest))
		return owner
	}
	for _, child := range t.children {
		consider(child.overlappingOwner(rest))
		if token == ">" {
			consider(child.overlappingOwner(">")) // ">" may also match further tokens
		}
	}
	return owner
}

// addExclusive adds subjects to the tree. If one of them overlaps a subject that was added earlier, addExclusive
// returns it together with the earlier owner.
func (t *subjectTree) addExclusive(owner string, subjects []string) (subject, other string) {
	defer t.add(owner, subjects) // only afterwards, so that the owner's subjects are not compared with each other
	for _, subject := range subjects {
		if other := t.overlappingOwner(subject); other != "" {
			return subject, other
		}
	}
	return "", ""
}

// filterCovers reports whether filter matches every subject that subject matches. Both may contain
// wildcards.
func filterCovers(filter, subject string) bool {
	if filter == "" || subject == "" {
		return filter == subject
	}
	filterToken, filter, _ := strings.Cut(filter, ".")
	subjectToken, subject, _ := strings.Cut(subject, ".")
	if filterToken == ">" {
		return true
	}
	tokenIncluded := filterToken == subjectToken || filterToken == "*" && subjectToken != ">"
	return tokenIncluded && filterCovers(filter, subject)
}

// storedSubjects returns the subjects that new messages in the stream can have. It returns ">" if
// the configuration does not determine them.
func (c *streamConfig) storedSubjects() []string {
	if c.Mirror != nil || len(c.Sources) > 0 || c.Transform != nil || len(c.Subjects) == 0 {
		return []string{">"}
	}
	return c.Subjects
}

// coveredBy reports whether filters match every new message in the stream. An empty list matches
// everything.
func (c *streamConfig) coveredBy(filters []string) bool {
	return len(filters) == 0 || !slices.ContainsFunc(c.storedSubjects(), func(subject string) bool {
		return !slices.ContainsFunc(filters, func(f string) bool { return filterCovers(f, subject) })
	})
}

// unmatchedFilters returns the filters that cannot match any new message in the stream.
func (c *streamConfig) unmatchedFilters(filters []string) []string {
	if len(filters) == 0 {
		return nil
	}
	var t subjectTree
	t.add(c.Name, c.storedSubjects())
	return slices.DeleteFunc(slices.Clone(filters), func(f string) bool { return t.overlappingOwner(f) != "" })
}

// filterUnmatched finds a consumer with a filter that matches none of its stream's subjects. The report replaces STREAM
// and CONSUMER in the advice with their names.
func filterUnmatched(c consumerView) []violation {
	if filters := c.stream.Config.unmatchedFilters(c.Config.filters()); len(filters) > 0 {
		return newViolations("correct the filter (`nats consumer edit STREAM CONSUMER`) or the stream's subjects",
			"it filters on %s, but the stream listens on %s", list(filters), list(c.stream.Config.Subjects))
	}
	return nil
}

// subjectsOverlap finds streams in one account whose subjects overlap, and work queues whose
// consumers overlap.
func subjectsOverlap(s *snapshot) []Finding {
	accounts := map[streamKey]*subjectTree{}
	return forEachStream(func(v streamView) []violation {
		k := v.key()
		k.name = "" // leaves the realm and the account
		if accounts[k] == nil {
			accounts[k] = &subjectTree{}
		}
		if subject, other := accounts[k].addExclusive(v.Config.Name, v.Config.Subjects); other != "" {
			return newViolations("remove the subject from all streams but one: `nats stream edit STREAM`",
				"%s overlaps a subject of %s", subject, other)
		}
		return nil
	}, workQueueFiltersOverlap)(s)
}

// workQueueFiltersOverlap finds two consumers of a work queue that select the same messages.
func workQueueFiltersOverlap(v streamView) []violation {
	if v.Config.Retention != "workqueue" {
		return nil
	}
	var t subjectTree
	for _, c := range v.consumers() {
		filters := c.Config.filters()
		if c.Config.AckPolicy != "explicit" {
			continue // an internal consumer of a mirror or source
		} else if len(filters) == 0 {
			filters = []string{">"}
		}
		if subject, other := t.addExclusive(c.Name, filters); other != "" {
			return newViolations("give the consumers of a work queue distinct filters: `nats consumer report STREAM`",
				"its consumers %s and %s both match %s", other, c.Name, subject)
		}
	}
	return nil
}
