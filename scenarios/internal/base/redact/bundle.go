package redact

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
)

const verdictChanged = "a value that 'setup' saves is also a word of the record, and hiding it changes the verdict: " +
	"write that value into the file, and do not save it"

// Bundle hides secrets in the evidence, and in all files of a bundle whose record h is closed. If that changes a
// verdict, the evidence gets an error. After an error of Bundle itself the folder may still have secrets.
func Bundle(dir string, ev reports.Evidence, h *history.History, secrets []Secret) (reports.Evidence, error) {
	ps := piecesOf(secrets)
	text, err := json.Marshal(ev)
	if err != nil {
		return reports.Evidence{}, err
	}
	var hidden reports.Evidence
	if err := json.Unmarshal(ps.hideInJSON(text), &hidden); err != nil {
		return hidden, err
	}
	var record []byte
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		switch {
		case err != nil:
		case entry.Name() == reports.HistoryFile:
			record, content, err = ps.hideInRecord(content)
		case filepath.Ext(path) == ".json":
			content = ps.hideInJSON(content)
		default:
			content = ps.hide(content)
		}
		if err != nil {
			return err
		}
		return os.WriteFile(path, content, 0o644)
	})
	if err != nil {
		return hidden, err
	}
	after, unreadable := history.Read(bytes.NewReader(record))
	if unreadable != nil || verdicts(ev, h) != verdicts(hidden, after) {
		hidden.Errors, hidden.Claims = append(hidden.Errors, verdictChanged), nil
	}
	return hidden, err
}

func (ps pieces) hideInRecord(file []byte) (plain, compressed []byte, err error) {
	record, err := zstd.DecodeTo(nil, file)
	for line := range bytes.Lines(record) {
		plain = append(plain, ps.hideInJSON(line)...)
	}
	return plain, zstd.EncodeTo(nil, plain), err
}

func verdicts(ev reports.Evidence, h *history.History) (all string) {
	for _, c := range ev.Claims {
		r, _ := c.Spec.Run(h) // the judge reports it
		all += r.Verdict.String() + " " + r.Code + "\n"
	}
	return all
}
