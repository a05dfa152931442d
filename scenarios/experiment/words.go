package experiment

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

const (
	durationPattern = `^([0-9]+(\.[0-9]+)?(ns|us|ms|s|m|h))+$`
	converged       = "converged"
	anyLoss         = "any"
	maxWords        = 9 // that a message lists
)

// vocabulary is the allowed words of a tag "words".
type vocabulary struct {
	words   []string
	pattern string // of what is no fixed word
	listed  string // the command that lists the words, if they are many
}

// vocabularyOf returns the one that a tag names.
func vocabularyOf(tag string) (v vocabulary, ok bool) {
	switch tag {
	case "load":
		_, all := new(Load).variants()
		return namesOf(all, "chaos list --workloads"), true
	case "step":
		_, all := new(Fault).variants()
		return namesOf(all, "chaos list --faults"), true
	case "fault":
		return namesOf(faultVariants(), "chaos list --faults"), true
	}
	v, ok = map[string]vocabulary{
		"name":      {pattern: `^[a-z0-9][a-z0-9-]*$`},
		"size":      upTo(cluster.MaxClusterSize),
		"replicas":  upTo(5),
		"retention": {words: []string{"limits", "interest", "workqueue"}},
		"storage":   {words: []string{"file", "memory"}},
		"restart":   {words: []string{"always", "on-failure", "never"}},
		"then":      {words: []string{converged}, pattern: durationPattern},
		"wait":      {words: []string{unchecked}, pattern: durationPattern},
		"lost":      {words: []string{"0", anyLoss}},
	}[tag]
	return v, ok
}

func namesOf(all []variant, listed string) vocabulary {
	v := vocabulary{listed: listed}
	for _, one := range all {
		v.words = append(v.words, one.name)
	}
	return v
}

func upTo(n int) (v vocabulary) {
	for i := range n {
		v.words = append(v.words, strconv.Itoa(i+1))
	}
	return v
}

func (v vocabulary) knows(s string) bool {
	return slices.Contains(v.words, s) || v.pattern != "" && matches(v.pattern, s)
}

func matches(pattern, s string) bool { return regexp.MustCompile(pattern).MatchString(s) }

// instead tells what is allowed in the place of a word.
func (v vocabulary) instead(word string) string {
	switch {
	case len(v.words) == 0:
		return ": use a-z, 0-9 and -"
	case v.words[0] == "1":
		return "; use 1 to " + v.words[len(v.words)-1]
	case suggest(word, v.words) != "":
		return suggest(word, v.words)
	case v.pattern == durationPattern:
		return "; use a duration such as 10s, or " + strings.Join(v.words, ", ")
	case len(v.words) > maxWords:
		return fmt.Sprintf("; '%s' lists them", v.listed)
	}
	return "; use " + strings.Join(v.words, ", ")
}

// suggest names the most similar word, if there is one.
func suggest(word string, words []string) string {
	if like := spelling.Similar(word, words); len(like) > 0 {
		return fmt.Sprintf("; did you mean %q?", like[0])
	}
	return ""
}
