package redact

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/history"
)

// A bundle is the directory of one run. Its history records all operations, and its evidence (ev) describes the run
// and lists its claims. Each claim is checked against the history to give a verdict, so the verdicts must be the same
// before and after redaction. pieceIndex (redact.go) does the replacing.

// verdictChanged is the error that is added to the evidence if redaction changes a verdict.
const verdictChanged = "a value that 'setup' saves also occurs as ordinary text in the history, and redacting it " +
	"changes the verdict: write the value directly into the experiment file instead of saving it"

// Bundle redacts secrets from all files in the bundle directory dir, and returns a redacted copy of ev. h is the
// bundle's history, whose file must be closed already.
//
// A secret may equal a word that the checkers rely on. If redaction changes a verdict or makes the history unreadable,
// the returned evidence has an error and no claims. If Bundle itself returns an error, dir may still contain secrets.
func Bundle(dir string, ev reports.Evidence, h *history.History, secrets []Secret) (reports.Evidence, error) {
	index := newPieceIndex(secrets)
	text, err := json.Marshal(ev)
	if err != nil {
		return reports.Evidence{}, err
	}
	var redacted reports.Evidence
	if err := json.Unmarshal(index.hideInJSON(text), &redacted); err != nil {
		return redacted, err
	}
	var redactedHistory []byte
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		switch {
		case err != nil:
		case entry.Name() == bundle.HistoryFile:
			redactedHistory, content, err = index.hideInHistory(content)
		case filepath.Ext(path) == ".json":
			content = index.hideInJSON(content)
		default:
			content = index.hide(content)
		}
		if err != nil {
			return err
		}
		return os.WriteFile(path, content, 0o644)
	})
	if err != nil {
		return redacted, err
	}
	after, readErr := history.Read(bytes.NewReader(redactedHistory))
	if readErr != nil || verdicts(ev, h) != verdicts(redacted, after) {
		redacted.Errors = append(redacted.Errors, verdictChanged)
		redacted.Claims = nil
	}
	return redacted, err
}

// hideInHistory redacts a history file, which is zstd-compressed JSON lines. It returns the result both uncompressed
// and compressed.
func (index pieceIndex) hideInHistory(file []byte) (plain, compressed []byte, err error) {
	record, err := zstd.DecodeTo(nil, file)
	for line := range bytes.Lines(record) {
		plain = append(plain, index.hideInJSON(line)...)
	}
	return plain, zstd.EncodeTo(nil, plain), err
}

// verdicts returns the verdict and code of every claim, as a string for comparison.
func verdicts(ev reports.Evidence, h *history.History) (summary string) {
	for _, c := range ev.Claims {
		r, _ := c.Spec.Run(h) // an error is reported later, when the bundle is checked
		summary += r.Verdict.String() + " " + r.Code + "\n"
	}
	return summary
}
