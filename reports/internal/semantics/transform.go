package semantics

import (
	"cmp"
	"hash/fnv"
	"regexp"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Transform is a subject transform of a stream, a mirror or a source.
type Transform struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
}

// Apply returns what becomes of a subject, and whether the transform selects it. The result is ""
// for a mapping function that the model does not know.
func (t Transform) Apply(from string) (to string, ok bool) {
	src := cmp.Or(t.Src, ">")
	switch {
	case !history.Matches(src, from):
		return "", false
	case t.Dest == "":
		return from, true
	}
	return transformed(src, t.Dest, from), true
}

// transformed returns what becomes of a subject that src matches. It knows wildcard and partition.
// The result is "" for a destination with another mapping function.
func transformed(src, dest, subject string) string {
	var stars, rest, out []string
	tokens := strings.Split(subject, ".")
	for i, t := range strings.Split(src, ".") {
		switch t {
		case "*":
			stars = append(stars, tokens[i])
		case ">":
			rest = tokens[i:]
		}
	}
	for t := range strings.SplitSeq(dest, ".") {
		switch {
		case t == ">":
			t = strings.Join(rest, ".")
		case strings.HasPrefix(t, "{{") || t == "*":
			t = mapped(t, stars, subject)
		case numberedToken.MatchString(t):
			t = star(stars, t[1:])
		}
		if t == "" {
			return ""
		}
		out = append(out, t)
	}
	return strings.Join(out, ".")
}

var (
	numberedToken   = regexp.MustCompile(`^\$[0-9]+$`)
	mappingFunction = regexp.MustCompile(`^{{([wW]ildcard|[pP]artition)\((.*)\)}}$`)
)

// mapped returns the value of a mapping function, or "".
func mapped(call string, stars []string, subject string) string {
	m := mappingFunction.FindStringSubmatch(strings.ReplaceAll(call, " ", ""))
	if m == nil {
		return ""
	}
	args := strings.Split(m[2], ",")
	if strings.EqualFold(m[1], "wildcard") {
		return star(stars, args[0])
	}
	buckets, err := strconv.ParseUint(args[0], 10, 32)
	if err != nil || buckets == 0 {
		return ""
	}
	key := ""
	for _, n := range args[1:] {
		key += star(stars, n)
	}
	if len(args) == 1 {
		key = subject
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(key)) // a hash takes every write
	return strconv.FormatUint(uint64(h.Sum32())%buckets, 10)
}

// star returns the token of the n-th "*", or "".
func star(stars []string, n string) string {
	if i, err := strconv.Atoi(n); err == nil && i >= 1 && i <= len(stars) {
		return stars[i-1]
	}
	return ""
}
