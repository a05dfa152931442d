package app

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Limits that keep a talkative application from filling memory and disk. The manual states them.
const (
	maxLine   = 1 << 20  // bytes of a line that are understood
	lineEnd   = 64 << 10 // bytes that are kept of each end of a longer line
	maxLog    = 64 << 20
	maxQuote  = 500     // bytes of the application's text in a report
	maxNames  = 500     // different claims that hold, that fail, and different operations
	maxCalls  = 100_000 // then one success and one failure are recorded every callEvery
	callEvery = 10 * time.Millisecond

	// The history has some lines for the time line of the report. The log has all.
	maxLines, linesPerSecond, lineBurst = 5000, 10, 50
)

// What a claim looks like, also with wrong quotes or none.
var (
	claimKey   = regexp.MustCompile(`(?i)["']claim\\?["']\s*:|[{,]\s*claim\s*:`)
	okKey      = regexp.MustCompile(`(?i)\bok\\?["']?\s*:`)
	claimFirst = regexp.MustCompile(`(?i)^[{\s]*["']?claim["']?\s*:`)
)

// output keeps what the application prints, and records the operations and claims in it.
type output struct {
	rec      *history.Recorder
	log      io.Writer
	instance string
	drives   bool          // its operations have unique values
	foreign  bool          // it was not written for the harness, so a line without "ok" is no report
	shown    *rate.Limiter // of the lines on the time line

	mu         sync.Mutex
	logged     int
	lines      int             // on the time line
	dropped    bool            // one of them tells of a slow consumer
	unshown    []string        // the last lines for which the time line had no room
	lastWords  map[bool]string // the last line of this life, by whether it is on standard error
	noted      map[string]bool
	claims     map[bool]map[string]bool // that were recorded, by whether they hold
	unreadable bool
	calls      int
	lastCall   map[bool]time.Time // that was recorded, by whether it succeeded
	ops        map[string]*operation
	succeeded  bool   // any operation, since [output.forget]
	failure    string // the last one
}

// operation is how the operations of one name have fared.
type operation struct {
	worked    bool // before [output.forget]
	ok, fails bool // since then
	why       string
}

func newOutput(rec *history.Recorder, instance string, log io.Writer) *output {
	return &output{rec: rec, log: log, instance: instance, shown: rate.NewLimiter(linesPerSecond, lineBurst),
		lastWords: map[bool]string{}, noted: map[string]bool{},
		claims: map[bool]map[string]bool{true: {}, false: {}}, lastCall: map[bool]time.Time{},
		ops: map[string]*operation{}}
}

// read takes lines until the output ends, and returns why it ended early.
func (o *output) read(from io.Reader, stderr bool) error {
	r := bufio.NewReaderSize(from, lineEnd)
	var text []byte
	cut := false
	for {
		part, err := r.ReadSlice('\n')
		text = append(text, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			o.take(text, stderr)
			text, cut = text[:0], false
		} else if len(text) > maxLine {
			o.skip(text, !cut)
			text, cut = append(text[:0], text[len(text)-lineEnd:]...), true
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return err
		}
	}
}

// skip drops a part of a line that is too long, except for its end: a claim may be there.
func (o *output) skip(text []byte, first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if first {
		o.keep(text[:lineEnd])
		o.keep([]byte(" [cut] "))
		o.note("The application printed a line of more than %s MiB, which was cut.", strconv.Itoa(maxLine>>20))
	}
	const overlap = 16 // a key may begin before the end that is kept
	if at := findClaim(text[:len(text)-lineEnd+overlap]); at >= 0 {
		o.notUnderstood("the line is too long", text[at:])
	}
}

// findClaim returns where text looks like a claim, or -1.
func findClaim(text []byte) int {
	if !bytes.Contains(text, []byte("laim")) && !bytes.Contains(text, []byte("LAIM")) {
		return -1 // much faster than the pattern
	}
	if at := claimKey.FindIndex(text); at != nil {
		return at[0]
	}
	return -1
}

// keep writes to the log.
func (o *output) keep(text []byte) {
	if o.logged += len(text); o.logged > maxLog {
		o.note(logName(o.instance)+" ends after %s MiB. Later operations and claims were still checked.",
			strconv.Itoa(maxLog>>20))
	} else if _, err := o.log.Write(text); err != nil {
		o.note(logName(o.instance)+" is incomplete: %s.", err.Error())
	}
}

// note names something beside the verdict, once for each format.
func (o *output) note(format, detail string) {
	if !o.noted[format] {
		o.noted[format] = true
		notExamined(o.rec, fmt.Sprintf(format, detail))
	}
}

// line is what the application may print: an operation, a claim, or both.
type line struct {
	Op    words   `json:"op"`
	Claim words   `json:"claim"`
	OK    outcome `json:"ok"`
	Why   words   `json:"why"`
	ID    words   `json:"id"`
}

// words is a string, or the JSON of any other value.
type words string

// UnmarshalJSON implements json.Unmarshaler.
func (w *words) UnmarshalJSON(b []byte) error {
	var s string
	if json.Unmarshal(b, &s) != nil {
		s = string(b)
	}
	*w = words(s)
	return nil
}

// outcome is the value of "ok". If a line has the key twice, the greater value counts.
type outcome int

const (
	absent outcome = iota
	succeeded
	failed
	unclear
)

// UnmarshalJSON implements json.Unmarshaler.
func (v *outcome) UnmarshalJSON(b []byte) error {
	switch strings.ToLower(strings.Trim(string(b), `"`)) {
	case "true", "1":
		*v = max(*v, succeeded)
	case "false", "0":
		*v = max(*v, failed)
	default:
		*v = unclear
	}
	return nil
}

// take keeps and records one line. An operation begins its line. A claim may follow other text,
// such as the time that a logger adds.
func (o *output) take(text []byte, stderr bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.keep(text)
	if text = bytes.TrimSpace(bytes.TrimPrefix(bytes.TrimSpace(text), []byte("\ufeff"))); len(text) == 0 {
		return
	}
	words := shorten(string(text))
	if o.show(words); !goCrash.MatchString(o.lastWords[stderr]) {
		o.lastWords[stderr] = words
	}
	if stderr && text[0] == '+' && findClaim(text) >= 0 { // sh -x shows commands, not their results
		o.note("A line of the application mentions a claim, and was not checked: %s", shorten(string(text)))
		return
	}
	var rest []byte // what is not understood
	for unread := text; ; {
		start := bytes.IndexByte(unread, '{')
		var l line
		d := json.NewDecoder(bytes.NewReader(unread[max(start, 0):]))
		if start < 0 || d.Decode(&l) != nil {
			rest = append(rest, unread...)
			break
		}
		end := start + int(d.InputOffset())
		if o.record(l, text[0] == '{', stderr, text) {
			rest = append(rest, unread[:start]...)
		} else {
			rest = append(rest, unread[:end]...)
		}
		unread = unread[end:]
	}
	switch {
	case findClaim(rest) < 0:
		if bytes.Contains(rest, []byte(`"op"`)) && okKey.Match(rest) {
			o.note("A line of the application looks like an operation, and was not understood: %s", shorten(string(text)))
		}
	case okKey.Match(rest) || claimFirst.Match(rest):
		o.notUnderstood(`a claim is one line of JSON with "claim" and "ok"`, text)
	default:
		o.note("A line of the application mentions a claim, and was not checked: %s", shorten(string(text)))
	}
}

// show puts a line on the time line, if there is room. The first one about dropped messages is evidence.
func (o *output) show(line string) {
	evidence := !o.dropped && history.LogsSlowConsumer(line)
	switch {
	case !evidence && strings.HasPrefix(line, `{"op"`):
	case evidence || o.lines < maxLines && o.shown.Allow():
		o.lines, o.dropped, o.unshown = o.lines+1, o.dropped || evidence, nil
		o.rec.Traffic(history.Traffic{Kind: history.AppLog, Instance: o.instance, Text: line})
	default:
		const kept = 5
		o.unshown = append(o.unshown[max(0, len(o.unshown)+1-kept):], line)
	}
}

// showEnd puts the last lines of a life on the time line, also if there was no room for them.
func (o *output) showEnd() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, line := range o.unshown {
		o.rec.Traffic(history.Traffic{Kind: history.AppLog, Instance: o.instance, Text: line})
	}
	o.unshown = nil
}

// record reports whether l is an operation or a claim. Without "ok" it is a failure where only such
// lines are expected: at the start of a line of standard output. Elsewhere it is a log entry.
func (o *output) record(l line, begins, stderr bool, text []byte) bool {
	if l.OK == absent && (stderr || !begins || o.foreign) {
		return false
	}
	isCall := l.Op != "" && begins
	if isCall {
		if !o.drives {
			l.ID = ""
		}
		o.call(shorten(string(l.Op)), shorten(string(l.ID)), l.OK == succeeded, shorten(string(l.Why)))
	}
	switch {
	case l.Claim == "":
		return isCall
	case l.OK == absent || l.OK == unclear:
		o.notUnderstood(`"ok" must be true or false`, text)
	default:
		o.claim(shorten(string(l.Claim)), l.OK == succeeded, shorten(string(l.Why)))
	}
	return true
}

// notUnderstood fails the run with the first such line.
func (o *output) notUnderstood(why string, text []byte) {
	if !o.unreadable {
		o.unreadable = true
		recordOutcome(o.rec, claimSyntaxOutcome, why+": "+shorten(string(text[:min(len(text), 2*maxQuote)])))
	}
}

// claim records the first pass of a claim, and its first failure.
func (o *output) claim(text string, ok bool, why string) {
	failure := ""
	if !ok {
		failure = cmp.Or(why, "the application gives no reason")
	}
	switch seen := o.claims[ok]; {
	case seen[text]:
	case len(seen) >= maxNames:
		o.note("The report lists %s claims of the application that hold, and as many that fail. "+
			"The others are only in its log.", strconv.Itoa(maxNames))
	default:
		seen[text] = true
		recordOutcome(o.rec, claimPrefix+strconv.Quote(text), failure) // quoted, no name begins with another
	}
}

func (o *output) call(name, value string, ok bool, why string) {
	if o.ops[name] == nil && len(o.ops) < maxNames {
		o.ops[name] = &operation{}
	}
	op := cmp.Or(o.ops[name], &operation{})
	if ok {
		op.ok, o.succeeded = true, true
	} else {
		op.fails, op.why = true, fmt.Sprintf("%q fails: %s", name, cmp.Or(why, "no reason given"))
		o.failure = op.why
	}
	if o.calls++; o.calls > maxCalls && value == "" {
		o.note("The application reported more than %s operations. Of the others, the history has one success and "+
			"one failure every "+callEvery.String()+".", strconv.Itoa(maxCalls))
		if time.Since(o.lastCall[ok]) < callEvery {
			return
		}
	}
	o.lastCall[ok] = time.Now()
	recordCall(o.rec, history.Op{Client: o.instance, Target: appTarget, Key: name, Value: value}, ok, why)
}

// forget begins the time that [output.failing] is about.
func (o *output) forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.succeeded, o.failure = false, ""
	for _, op := range o.ops {
		*op = operation{worked: op.worked || op.ok}
	}
}

// failing tells whether the application reports operations, and why they do not work again: none
// succeeds, or one that succeeded earlier only fails.
func (o *output) failing() (reports bool, why string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.calls == 0:
		return false, ""
	case !o.succeeded && o.failure == "":
		return true, "it reports no more operations"
	case !o.succeeded:
		return true, "it reports only failures; " + o.failure
	}
	for _, name := range slices.Sorted(maps.Keys(o.ops)) {
		if op := o.ops[name]; op.worked && op.fails && !op.ok {
			return true, "an operation no longer succeeds; " + op.why
		}
	}
	return true, ""
}

// goCrash matches the line of a Go program that says more than the stack trace after it.
var goCrash = regexp.MustCompile(`^(panic|fatal error): `)

// takeLastWords returns the end of a life's output, which mostly tells why it failed.
func (o *output) takeLastWords() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer clear(o.lastWords)
	return cmp.Or(o.lastWords[true], o.lastWords[false])
}

func shorten(s string) string {
	if len(s) > maxQuote {
		s = s[:maxQuote] + "..."
	}
	return strings.ToValidUTF8(s, "?")
}

// recordOutcome records what [outcomeClaim] judges. An empty failure is a success. It may name the
// instances that failed.
func recordOutcome(rec *history.Recorder, name, failure string, instances ...string) {
	rec.Event(history.Event{Kind: check.KindMeasured, Name: name, Detail: failure, Nodes: instances,
		Data: map[string]any{check.FigureFailed: failure != ""}})
}

// notExamined records a sentence that the reports show beside the verdict.
func notExamined(rec *history.Recorder, sentence string) {
	rec.Event(history.Event{Kind: "note", Name: notCheckedNote, Detail: sentence})
}

func recordCall(rec *history.Recorder, op history.Op, ok bool, why string) {
	op.Kind, op.Outcome, op.Err = history.Call, history.Failed, why
	if ok {
		op.Outcome, op.Err = history.OK, ""
	}
	rec.Invoke(&op)
	rec.Complete(&op)
}
