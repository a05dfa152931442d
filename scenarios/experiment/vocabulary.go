package experiment

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the values that keys of an experiment file accept, and the hints for a misspelled key or value. A
// variant is one kind of workload or fault (see keys.go), so those vocabularies follow the packages that define the
// workloads and faults.

const (
	durationPattern = spelling.DurationPattern
	thenConverged   = "converged"
	anyLoss         = "any"
	maxListedWords  = 9  // the most alternatives that an error message lists
	maxListedKeys   = 24 // the most keys that an error message lists; only streams and consumers have more
)

// A vocabulary is the set of values that a key accepts. A struct field selects one with its "words" tag.
type vocabulary struct {
	words       []string
	pattern     string // a regular expression for further values, or ""
	listCommand string // lists the words, if they are too many for a message
}

// vocabularyOf returns the vocabulary that a "words" tag names.
func vocabularyOf(tag string) (v vocabulary, ok bool) {
	switch tag {
	case "load":
		_, all := new(Load).variants()
		return variantVocabulary(all, "chaos list --workloads"), true
	case "step":
		_, all := new(Fault).variants()
		return variantVocabulary(all, "chaos list --faults"), true
	case "fault":
		return variantVocabulary(faultVariants(), "chaos list --faults"), true
	}
	v, ok = map[string]vocabulary{
		"name":      {pattern: `^[a-z0-9][a-z0-9-]*$`},
		"size":      numbersUpTo(cluster.MaxClusterSize),
		"replicas":  numbersUpTo(5),
		"retention": {words: []string{"limits", "interest", "workqueue"}},
		"bucket":    {words: []string{kindKeyValue, kindObjectStore}},
		"storage":   {words: []string{"file", "memory"}},
		"disk":      {words: []string{string(cluster.Journaled), string(cluster.POSIX)}},
		"restart":   {words: []string{"always", "on-failure", "never"}},
		"then":      {words: []string{thenConverged}, pattern: durationPattern},
		"wait":      {words: []string{app.CheckDisabled}, pattern: durationPattern},
		"traffic":   {words: app.TrafficClaimIDs()},
		"expect":    {words: []string{app.ExpectOnce, app.ExpectAtLeastOnce, app.ExpectExitZero}},
		"ack":       {words: slices.Sorted(maps.Keys(ackPayloads))},
		"lost":      {words: []string{"0", anyLoss}},
	}[tag]
	return v, ok
}

func variantVocabulary(all []variant, listCommand string) vocabulary {
	v := vocabulary{listCommand: listCommand}
	for _, one := range all {
		v.words = append(v.words, one.name)
	}
	return v
}

func numbersUpTo(n int) (v vocabulary) {
	for i := range n {
		v.words = append(v.words, strconv.Itoa(i+1))
	}
	return v
}

// accepts reports whether s is in the vocabulary. A duration must parse as well as match the pattern.
func (v vocabulary) accepts(s string) bool {
	if _, err := spelling.ParseDuration(s); err != nil && v.pattern == durationPattern {
		return slices.Contains(v.words, s)
	}
	return slices.Contains(v.words, s) || v.pattern != "" && matches(v.pattern, s)
}

func matches(pattern, s string) bool { return regexp.MustCompile(pattern).MatchString(s) }

// hint returns the end of an error message that tells the user what to write in place of word.
func (v vocabulary) hint(word string) string {
	switch {
	case len(v.words) == 0: // only the vocabulary "name" has no words
		return ": use a-z, 0-9 and -"
	case v.words[0] == "1": // made by numbersUpTo
		return "; use 1 to " + v.words[len(v.words)-1]
	case didYouMean(word, v.words) != "":
		return didYouMean(word, v.words)
	case v.pattern == durationPattern:
		return "; use a duration such as 10s, or " + strings.Join(v.words, ", ")
	case len(v.words) > maxListedWords:
		return fmt.Sprintf("; '%s' lists them", v.listCommand)
	}
	return "; use " + strings.Join(v.words, ", ")
}

// synonyms maps a key or value of an experiment to the space-separated terms that NATS and other tools use for
// it. Synonyms are only used for suggestions, and are not accepted in a file.
var synonyms = map[string]string{
	"server":       "version release build image",
	"size":         "nodes servers count",
	"gateways":     "clusters supercluster",
	"leafs":        "leaves leafnodes leaf_nodes",
	"hub":          "remote remotes upstream",
	"cluster":      "domain topology",
	"stream":       "stream_name",
	"load":         "workload workloads clients traffic",
	"faults":       "steps actions events",
	"checks":       "expect assert",
	"want":         "expect assert",
	"wait":         "sleep",
	"fetch":        "pull next",
	"consumer":     "create-consumer",
	"target":       "stream consumer",
	"num_replicas": "replicas",
	"for":          "duration",
	"from":         "at via connect",
	"edit-stream":  "scale scale-stream update-stream",
	"rollout":      "rolling-restart rolling-update",
	"upgrade":      "downgrade rolling-upgrade",
	"peer-remove":  "remove-node remove-peer",
}

// didYouMean returns a "did you mean" suffix for an error message, or "" if none of words is close to word.
func didYouMean(word string, words []string) string {
	if like := closestWord(word, words); like != "" {
		return fmt.Sprintf("; did you mean %q?", like)
	}
	return ""
}

// closestWord returns the element of words that has word as a synonym, or else the most similarly spelled one, or
// "".
func closestWord(word string, words []string) string {
	candidates := slices.DeleteFunc(slices.Clone(words), func(w string) bool {
		return !slices.Contains(strings.Fields(synonyms[w]), word)
	})
	candidates = append(candidates, spelling.Similar(word, words)...)
	if len(candidates) > 0 {
		return candidates[0]
	}
	return ""
}

// unknownKeyHint returns the end of the error message for an unknown key: a suggestion, or the valid keys.
func unknownKeyHint(key string, keys []field) string {
	if like := didYouMean(key, fieldNames(keys)); like != "" {
		return like
	}
	known := slices.Compact(slices.Sorted(slices.Values(fieldNames(keys))))
	if len(known) > maxListedKeys {
		return "; it takes the settings of the JetStream API, which 'chaos init --schema' lists"
	}
	return "; its keys are " + strings.Join(known, ", ")
}
