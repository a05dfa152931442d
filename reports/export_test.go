package reports

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports/history"
)

// Internals for the external tests.
var (
	ParseManifest = func(b []byte) error { _, err := parseManifest(b); return err }
	RunChecker    = runChecker
	RendererTag   = rendererTag
	LogTime       = logTime
	Finite        = finite
)

// OnTerminal is the table and the headline on a terminal of that width.
func OnTerminal(proofs []Proof, columns int, colour bool) string {
	s := screen{columns, colour}
	return s.table(proofs, Claims) + s.headline(proofs)
}

// ReadHistoryLimit reads a record with another bound on its unpacked size.
func ReadHistoryLimit(dir string, limit int64) error {
	_, _, err := readHistory(dir, limit)
	return err
}

// DecodeEvidence decodes evidence.json.
func DecodeEvidence(b []byte) (ev Evidence, err error) {
	err = decodeFile(EvidenceFile, EvidenceFormat, b, &ev)
	return ev, err
}

// JudgeEvidence judges a history that is in no bundle.
func JudgeEvidence(ev Evidence, h *history.History) Proof {
	p, err := judge(ev, h, time.Now().Add(time.Minute))
	if err != nil {
		panic(err)
	}
	return p
}

// ReportHTML draws the report of a proof that is in no bundle.
func ReportHTML(p Proof, h *history.History) ([]byte, error) {
	return reportHTML(p, &Sealed{Evidence: p.Evidence, History: h})
}

// EditProof changes a bundle's proof.json and makes the manifest match.
func EditProof(dir string, edit func(p *Proof)) error {
	p, err := ReadProof(dir)
	if err != nil {
		return err
	}
	edit(&p)
	if err := writeJSON(filepath.Join(dir, ProofFile), p); err != nil {
		return err
	}
	return Rehash(dir)
}

// Rehash writes the manifest for the files as they are now, as an attacker would.
func Rehash(dir string) error {
	m, err := hashTree(dir)
	if err != nil {
		return err
	}
	return m.write(dir)
}

// Replace closes the record and writes h instead, because a recorder uses its own clock.
func (b *Bundle) Replace(h *history.History) error {
	if err := b.closeRecord(); err != nil {
		return err
	}
	buf, err := EncodeHistory(h)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.dir, HistoryFile), Pack(buf), 0o644)
}

// Pack compresses a record.
func Pack(record []byte) []byte {
	zw, err := zstd.NewWriter(nil)
	if err != nil {
		return nil
	}
	return zw.EncodeAll(record, nil)
}

// EncodeHistory writes h in the form of a record.
func EncodeHistory(h *history.History) ([]byte, error) {
	var b bytes.Buffer
	fmt.Fprintf(&b, "{\"format\":%q,\"start\":\"2026-01-02T03:04:05Z\"}\n", history.Format)
	var err error
	line := func(t string, v any) {
		j, e := json.Marshal(v)
		if e != nil {
			err = e
		}
		fmt.Fprintf(&b, "[%q,%s]\n", t, j)
	}
	each(h.Ops, "op", line)
	each(h.Items, "item", line)
	each(h.Drains, "drain", line)
	each(h.Deliveries, "delivery", line)
	each(h.Health, "health", line)
	each(h.Replicas, "replica", line)
	each(h.Conns, "conn", line)
	each(h.Traffic, "traffic", line)
	each(h.Events, "event", line)
	return b.Bytes(), err
}

func each[T any](xs []T, name string, line func(string, any)) {
	for i := range xs {
		line(name, &xs[i])
	}
}

// HeadlineTimes is the line of times at the top of a report.
func HeadlineTimes(p Proof) string { return highlightsOf(p).Times() }

// Traced is the proof of a history with results that no checker has made.
func Traced(h *history.History, results ...ClaimResult) Proof {
	p := Proof{Claims: results, Faults: history.Faults(h)}
	p.traceCauses(h)
	p.Status, p.Why = conclude(p)
	return p
}
