package experiment

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

const (
	durationPattern = spelling.DurationPattern
	converged       = "converged"
	anyLoss         = "any"
	maxWords        = 9  // that a message lists
	maxKeys         = 24 // the same; only streams and consumers have more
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
		"bucket":    {words: []string{keyValue, objectStore}},
		"storage":   {words: []string{"file", "memory"}},
		"disk":      {words: []string{string(cluster.Journaled), string(cluster.POSIX)}},
		"restart":   {words: []string{"always", "on-failure", "never"}},
		"then":      {words: []string{converged}, pattern: durationPattern},
		"wait":      {words: []string{app.Unchecked}, pattern: durationPattern},
		"traffic":   {words: app.TrafficClaimIDs()},
		"expect":    {words: []string{app.Once, app.AtLeastOnce, app.ExitZero}},
		"ack":       {words: slices.Sorted(maps.Keys(acks))},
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
	if _, err := spelling.ParseDuration(s); err != nil && v.pattern == durationPattern {
		return slices.Contains(v.words, s)
	}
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

// synonyms are what NATS, its tools and other test tools call the keys and words of a file.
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

// suggest names the closest word, if there is one.
func suggest(word string, words []string) string {
	if like := closest(word, words); like != "" {
		return fmt.Sprintf("; did you mean %q?", like)
	}
	return ""
}

// closest returns the word that has this synonym, or else the most similar one, or "".
func closest(word string, words []string) string {
	like := slices.DeleteFunc(slices.Clone(words), func(w string) bool {
		return !slices.Contains(strings.Fields(synonyms[w]), word)
	})
	if like = append(like, spelling.Similar(word, words)...); len(like) > 0 {
		return like[0]
	}
	return ""
}

// otherKey leads from an unknown key to the right one.
func otherKey(key string, keys []field) string {
	if like := suggest(key, names(keys)); like != "" {
		return like
	}
	known := slices.Compact(slices.Sorted(slices.Values(names(keys))))
	if len(known) > maxKeys {
		return "; it takes the settings of the JetStream API, which 'chaos init --schema' lists"
	}
	return "; its keys are " + strings.Join(known, ", ")
}
