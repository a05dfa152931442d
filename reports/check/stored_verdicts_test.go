package check_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

var recordTo = flag.String("record-to", "", "store histories and verdicts of all checkers in this new `file`")

// storedVerdict has what 'chaos verify' compares in the bundle of another version. In the file it is
// one line. Its history follows, and then an empty line.
type storedVerdict struct {
	Spec       check.Spec    `json:"check"`
	Corruption string        `json:"corruption,omitempty"`
	Verdict    check.Verdict `json:"verdict"`
	Code       string        `json:"code,omitempty"`
}

// TestStoredHistoriesKeepTheirVerdicts judges again what each release judged: the good histories of
// its tests, and their corruptions.
func TestStoredHistoriesKeepTheirVerdicts(t *testing.T) {
	t.Parallel()
	if *recordTo != "" {
		recordVerdicts(t)
		return
	}
	files, err := filepath.Glob("testdata/*/verdicts.jsonl.zst")
	if len(files) == 0 {
		t.Fatalf("no verdicts of releases: %v", err)
	}
	for _, file := range files {
		packed, err := os.ReadFile(file)
		noError(t, err)
		text, err := zstd.DecodeTo(nil, packed)
		noError(t, err)
		for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
			head, record, _ := strings.Cut(entry, "\n")
			var was storedVerdict
			noError(t, history.DecodeJSON([]byte(head), &was))
			h, err := history.Read(strings.NewReader(record + "\n"))
			noError(t, err)
			if is, err := was.Spec.Run(h); err != nil || is.Verdict != was.Verdict || is.Code != was.Code {
				t.Errorf("%s: %s\nis now %s %q: %s (%v)", file, head, is.Verdict, is.Code, is.Reason, err)
			}
		}
	}
}

func recordVerdicts(t *testing.T) {
	f, err := os.OpenFile(*recordTo, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	noError(t, err)
	z, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	noError(t, err)
	store := func(c check.Checker, corruption string, h history.History) {
		r := check.Judge(c, &h)
		noError(t, json.NewEncoder(z).Encode(storedVerdict{check.Of(c), corruption, r.Verdict, r.Code}))
		_, err := fmt.Fprintln(z, encodeHistory(t, trimmedFor(c, h)))
		noError(t, err)
	}
	all, w := examples(), newWorld(1, 2, 2, 300*ms, 0.1)
	for _, c := range goodClaims() {
		all = append(all, passing{c, w.h})
	}
	stored := map[string]bool{}
	for _, x := range all {
		store(x.claim, "", x.history)
		for _, k := range check.Corruptions(x.claim) {
			h, name := x.history, x.claim.Name()+"/"+k.Name
			if !stored[name] && k.Apply(&h, rand.New(rand.NewPCG(1, 1))) != "" {
				stored[name] = true
				store(x.claim, k.Name, h)
			}
		}
	}
	noError(t, errors.Join(z.Close(), f.Close()))
}

// trimmedFor leaves out the bulky kinds of records that change nothing in the checker's result.
func trimmedFor(c check.Checker, h history.History) history.History {
	want := check.Judge(c, &h)
	for _, kind := range []string{"Health", "Deliveries", "Items", "Ops"} {
		less := h
		reflect.ValueOf(&less).Elem().FieldByName(kind).SetZero()
		if reflect.DeepEqual(check.Judge(c, &less), want) {
			h = less
		}
	}
	return h
}

// encodeHistory writes what a recorder would, but keeps the times of h.
func encodeHistory(t *testing.T, h history.History) string {
	h.Health = slices.Clone(h.Health)
	for i, x := range h.Health {
		h.Health[i].Reason = cmp.Or(x.Reason, "-") // in a file, "" repeats the last reason
	}
	return fmt.Sprintf("{\"format\":%q}\n", history.Format) + encodeRecords(t, "op", h.Ops) +
		encodeRecords(t, "item", h.Items) + encodeRecords(t, "drain", h.Drains) +
		encodeRecords(t, "delivery", h.Deliveries) + encodeRecords(t, "health", h.Health) +
		encodeRecords(t, "replica", h.Replicas) + encodeRecords(t, "conn", h.Conns) +
		encodeRecords(t, "event", h.Events) + encodeRecords(t, "traffic", h.Traffic) +
		encodeRecords(t, "inventory", h.Inventories) + encodeRecords(t, "pull", h.Pulls)
}

func encodeRecords[T any](t *testing.T, kind string, records []T) string {
	var lines bytes.Buffer
	for i := range records {
		noError(t, json.NewEncoder(&lines).Encode([]any{kind, &records[i]}))
	}
	return lines.String()
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
