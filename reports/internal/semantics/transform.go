package semantics

import (
	"cmp"
	"hash/fnv"
	"regexp"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file predicts the subject under which a stream stores a transformed message, so that the checkers know where to
// expect it. It mirrors TransformTokenizedSubject in nats-server's subject_transform.go, but supports only the mapping
// functions wildcard and partition.

// Transform is a subject transform of a stream, a mirror or a source.
type Transform struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
}

// Apply returns the transformed subject, and whether the transform's source matches. The subject is
// "" if the destination uses a mapping function other than wildcard or partition.
func (t Transform) Apply(from string) (to string, ok bool) {
	src := cmp.Or(t.Src, ">")
	switch {
	case !history.Matches(src, from):
		return "", false
	case t.Dest == "":
		return from, true
	}
	return transformSubject(src, t.Dest, from), true
}

// transformSubject maps a subject that matches src to dest. It returns "" if dest cannot be
// evaluated.
func transformSubject(src, dest, subject string) string {
	var wildcards, rest, out []string
	tokens := strings.Split(subject, ".")
	for i, t := range strings.Split(src, ".") {
		switch t {
		case "*":
			wildcards = append(wildcards, tokens[i])
		case ">":
			rest = tokens[i:]
		}
	}
	for t := range strings.SplitSeq(dest, ".") {
		switch {
		case t == ">":
			t = strings.Join(rest, ".")
		case strings.HasPrefix(t, "{{") || t == "*":
			t = evalMappingFunction(t, wildcards, subject)
		case numberedToken.MatchString(t): // "$1" is the older spelling of "{{wildcard(1)}}"
			t = wildcardToken(wildcards, t[1:])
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

// evalMappingFunction evaluates a token such as "{{wildcard(1)}}" or "{{partition(3,1)}}". It
// returns "" for other functions.
func evalMappingFunction(call string, wildcards []string, subject string) string {
	m := mappingFunction.FindStringSubmatch(strings.ReplaceAll(call, " ", ""))
	if m == nil {
		return ""
	}
	name, args := m[1], strings.Split(m[2], ",")
	if strings.EqualFold(name, "wildcard") {
		return wildcardToken(wildcards, args[0])
	}
	// partition(n, i, j, ...) hashes the given wildcard tokens, or else the whole subject, into n buckets.
	buckets, err := strconv.ParseUint(args[0], 10, 32)
	if err != nil || buckets == 0 {
		return ""
	}
	key := ""
	for _, n := range args[1:] {
		key += wildcardToken(wildcards, n)
	}
	if len(args) == 1 {
		key = subject
	}
	// The hash must match the server's getHashPartition: 32-bit FNV-1a of the tokens, joined without a separator.
	h := fnv.New32a()
	_, _ = h.Write([]byte(key)) // never fails
	return strconv.FormatUint(uint64(h.Sum32())%buckets, 10)
}

// wildcardToken returns the subject token that matched the nth "*", counting from 1, or "" if there
// is none.
func wildcardToken(wildcards []string, n string) string {
	if i, err := strconv.Atoi(n); err == nil && i >= 1 && i <= len(wildcards) {
		return wildcards[i-1]
	}
	return ""
}
