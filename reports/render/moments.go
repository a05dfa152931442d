package render

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/internal/refusal"
	"github.com/unibus/unibus/reports/text"
)

// The report embeds the operations and log lines of the run, so that a reader can open any moment
// of it. These bound the size of the page.
const (
	maxPageOps  = 50_000
	maxPageLogs = 4 << 20 // bytes of all log files
)

// moments is the data of the report's script. Times are in milliseconds since the record began.
type moments struct {
	Ops        []pageOp     `json:"ops"`
	Lines      []pageLine   `json:"lines"` // of logs, and events of the run
	AllOps     int          `json:"all_ops"`
	Traffic    []pageRecord `json:"traffic"` // of the application, with its log
	AllTraffic int          `json:"all_traffic"`
	CutLogs    []string     `json:"cut_logs,omitempty"` // files that are here in part
}

// pageOp is one operation as an array: id, time, duration (-1 for no answer), client, node, kind,
// target, key, value, outcome, sequence, error.
type pageOp [12]any

// pageLine is a line as an array: time, source, text.
type pageLine [3]any

// pageRecord is a record of an application.
type pageRecord struct {
	At       int64  `json:"at"`
	Instance string `json:"app"`
	Text     string `json:"text"`
	Log      bool   `json:"log,omitempty"`
	Troubled bool   `json:"troubled,omitempty"`
}

// encodeMoments packs the data for a page: raw deflate in base64 without characters that HTML
// escapes.
func encodeMoments(p reports.Proof, h *history.History, logs Logs) (string, error) {
	m := moments{AllOps: len(h.Ops), Ops: []pageOp{}, Lines: []pageLine{}}
	m.addTraffic(h, append(p.Failures(), p.Warnings()...))
	m.addOps(h.Ops)
	slices.SortStableFunc(m.Ops, func(a, b pageOp) int { return cmp.Compare(a[1].(float64), b[1].(float64)) })
	for _, e := range timeline(h) {
		if e.Kind == "health" || e.Kind == "conn" || e.Kind == "phase" && strings.HasPrefix(e.Name, "mark ") {
			continue // the chart has them, or they repeat a mark
		}
		text := strings.Join(strings.Fields(strings.Join([]string{e.Kind, e.Name, string(e.Stage),
			strings.Join(e.Nodes, " "), e.Detail}, " ")), " ")
		m.Lines = append(m.Lines, pageLine{millisOf(e.at), "run", text})
	}
	began := h.Start
	if began.IsZero() {
		began = p.Evidence.Started
	}
	if err := m.addLogs(logs, began); err != nil {
		return "", err
	}
	slices.SortStableFunc(m.Lines, func(a, b pageLine) int { return cmp.Compare(a[0].(int64), b[0].(int64)) })
	b, err := json.Marshal(m)
	if err != nil {
		return "", fmt.Errorf("encode the moments: %w", err)
	}
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestSpeed)
	if err == nil {
		_, err = w.Write(b)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		return "", fmt.Errorf("pack the moments: %w", err)
	}
	return base64.RawURLEncoding.EncodeToString(packed.Bytes()), nil
}

func millisOf(ns int64) int64 { return ns / 1e6 }

// addOps adds all operations, or an even choice of a long run's. It leaves out acked ones first.
func (m *moments) addOps(ops []history.Op) {
	acked := 0
	for i := range ops {
		if ops[i].Outcome == history.OK {
			acked++
		}
	}
	others := len(ops) - acked
	everyOther := 1 + others/(maxPageOps/2)
	everyAcked := 1 + acked/(maxPageOps-others/everyOther)
	for i, expected := range refusal.Expected(ops) {
		op := &ops[i]
		if op.Outcome == history.OK && i%everyAcked != 0 || op.Outcome != history.OK && i%everyOther != 0 {
			continue
		}
		took := -1.0
		if op.Complete != 0 {
			took = float64((op.Complete-op.Invoke)/1e4) / 100
		}
		outcome, why := op.Outcome.String(), op.Err
		if expected {
			outcome += " (expected)"
		}
		if op.Answer != "" {
			why += ": " + op.Answer
		}
		m.Ops = append(m.Ops, pageOp{op.ID, float64(op.Invoke/1e4) / 100, took, op.Client, op.Node, op.Kind, op.Target,
			op.Key,
			text.Ellipsis(op.Value, 80), outcome, op.Seq, why})
	}
}

func (m *moments) addTraffic(h *history.History, diagnoses []reports.Diagnosis) {
	kept, all := pageTraffic(h, diagnoses)
	m.Traffic, m.AllTraffic = make([]pageRecord, len(kept)), all
	for i, x := range kept {
		m.Traffic[i] = pageRecord{millisOf(x.At), x.Instance, text.Ellipsis(describeTraffic(x), 600),
			x.Kind == history.AppLog, x.Troubled()}
	}
}

// addLogs adds the log files. The application's lines have their times only in its traffic.
func (m *moments) addLogs(logs Logs, began time.Time) error {
	names := slices.DeleteFunc(slices.Clone(logs.Files), func(name string) bool {
		return m.AllTraffic > 0 && strings.HasPrefix(logSource(name), "application")
	})
	for _, name := range names {
		lines, cut, err := readLog(logs.Bundle, name, maxPageLogs/int64(len(names)))
		if err != nil {
			return err
		}
		if cut {
			m.CutLogs = append(m.CutLogs, name)
		}
		source := logSource(name)
		at := int64(0)
		for line := range strings.Lines(lines) {
			if t, rest, ok := logTime(strings.TrimRight(line, "\r\n")); ok {
				at, line = t.Sub(began).Milliseconds(), rest
			}
			if line = strings.TrimSpace(line); line != "" {
				m.Lines = append(m.Lines, pageLine{at, source, text.Ellipsis(line, 600)})
			}
		}
	}
	return nil
}

// logSource returns what wrote a log file, such as "n1" for "logs/n1/daemon.log".
func logSource(name string) string {
	_, source, _ := strings.Cut(name, "/")
	return strings.TrimSuffix(strings.TrimSuffix(source, path.Ext(name)), "/daemon")
}

func readLog(dir, name string, limit int64) (text string, cut bool, err error) {
	f, err := disk.OpenIn(dir, name)
	if err != nil {
		return "", false, fmt.Errorf("read %s: %w", name, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return "", false, fmt.Errorf("read %s: %w", name, err)
	}
	if int64(len(b)) > limit {
		return string(b[:limit]), true, nil
	}
	return string(b), false, nil
}

// Times at the start of a line: of slog's text handler, and of nats-server.
var (
	slogTime = regexp.MustCompile(`^time=(\S+) `)
	natsTime = regexp.MustCompile(`^\[\d+\] (\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d+) `)
)

// logTime splits the time off a log line.
func logTime(line string) (t time.Time, rest string, ok bool) {
	if m := slogTime.FindStringSubmatch(line); m != nil {
		t, err := time.Parse(time.RFC3339Nano, m[1])
		return t, line[len(m[0]):], err == nil
	}
	if m := natsTime.FindStringSubmatch(line); m != nil {
		t, err := time.Parse("2006/01/02 15:04:05.999999", m[1])
		return t, line[len(m[0]):], err == nil
	}
	return t, line, false
}
