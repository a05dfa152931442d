package text

import (
	"fmt"
	"regexp"
	"strings"
)

// This file makes words agree with a number. A sentence has a {singular|plural} pair wherever the number matters, as in
// "{message is|messages are} missing, although {it was|they were} acked".

var (
	pair = regexp.MustCompile(`\{([^{|}%]*)\|([^{|}%]*)\}`)
	// verbOrPair matches a verb of package fmt, or a pair.
	verbOrPair = regexp.MustCompile(`%[-+# 0-9.]*[a-zA-Z%]|` + pair.String())
)

// Count returns n followed by words, with each {singular|plural} pair replaced by the form that suits n.
func Count(n int, words string) string { return fmt.Sprintf("%d %s", n, inflect(words, n == 1)) }

// CountOf is like [Count] for a part of a total, as in "1 of 5 keys is lost". The first pair is the noun, which suits
// the total. The other pairs suit n.
func CountOf(n, total int, words string) string {
	nounEnd := strings.IndexByte(words, '}') + 1
	return fmt.Sprintf("%d of %d %s%s", n, total, inflect(words[:nounEnd], total == 1), inflect(words[nounEnd:], n == 1))
}

// CountSentence makes a sentence of [CountOf], or of [Count] if the total is 0, which means unknown. A sentence that
// would begin with "1 time" or "1 of 1 time" begins with "Once".
func CountSentence(n, total int, words string) string {
	event, countsTimes := strings.CutPrefix(words, "{time|times} ")
	switch {
	case countsTimes && n == 1 && total <= 1:
		return "Once, " + inflect(event, true) + "."
	case total > 0:
		return CountOf(n, total, words) + "."
	}
	return Count(n, words) + "."
}

// Sprintf is like [fmt.Sprintf], but first replaces each {singular|plural} pair in format by the form that suits the
// last %d before it. A pair that precedes every %d suits the first. The arguments are never searched for pairs. A
// format with pairs must not use * or argument indexes.
func Sprintf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // lets go vet check the callers
	}
	if !strings.Contains(format, "|") {
		return fmt.Sprintf(format, args...)
	}
	isOne := numbersThatAreOne(format, args)
	numbersSeen := 0
	inflected := verbOrPair.ReplaceAllStringFunc(format, func(token string) string {
		switch {
		case isNumberVerb(token):
			numbersSeen++
		case token[0] == '{':
			i := max(numbersSeen-1, 0)
			return inflect(token, i < len(isOne) && isOne[i])
		}
		return token
	})
	return fmt.Sprintf(inflected, args...)
}

// numbersThatAreOne reports for each %d in format whether its argument, which may have any integer type, is 1.
func numbersThatAreOne(format string, args []any) (isOne []bool) {
	for _, token := range verbOrPair.FindAllString(format, -1) {
		if token[0] == '{' || token == "%%" || len(args) == 0 {
			continue
		}
		if isNumberVerb(token) {
			isOne = append(isOne, fmt.Sprintf("%d", args[0]) == "1")
		}
		args = args[1:]
	}
	return isOne
}

func isNumberVerb(token string) bool { return strings.HasSuffix(token, "d") }

func inflect(words string, singular bool) string {
	if singular {
		return pair.ReplaceAllString(words, "$1")
	}
	return pair.ReplaceAllString(words, "$2")
}
