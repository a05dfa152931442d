package checkup

import (
	"archive/zip"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// rewritten packs a part of what 'nats audit gather' 0.5.1 made of the lab: one replica of a busy
// stream has lost a block. Of the files whose paths contain name, edit changes the content and
// damage the header.
func rewritten(t *testing.T, name string, edit func(string) string, damage func(*zip.FileHeader)) string {
	t.Helper()
	b, err := os.ReadFile("testdata/audit-lost-block.json")
	noError(t, err)
	var files jsonObject
	noError(t, json.Unmarshal(b, &files))
	file, err := os.Create(filepath.Join(t.TempDir(), "audit.zip"))
	noError(t, err)
	to := zip.NewWriter(file)
	for path, content := range files {
		chosen := strings.Contains(path, name)
		if chosen {
			content = []byte(edit(string(content)))
		}
		n := uint64(len(content))
		header := &zip.FileHeader{Name: path, CRC32: crc32.ChecksumIEEE(content), CompressedSize64: n, UncompressedSize64: n}
		if chosen {
			damage(header)
		}
		w, err := to.CreateRaw(header)
		noError(t, err)
		_, err = w.Write(content)
		noError(t, err)
	}
	noError(t, to.Close())
	noError(t, file.Close())
	return file.Name()
}

func TestArchive(t *testing.T) {
	replaced := func(name, pattern, with string) string {
		edit := func(old string) string { return regexp.MustCompile(pattern).ReplaceAllString(old, with) }
		return rewritten(t, name, edit, func(*zip.FileHeader) {})
	}
	damaged := func(how func(*zip.FileHeader)) string { return rewritten(t, "n2/jetstream_info", strings.Clone, how) }
	whole, truncated := replaced(manifestName, "", ""), replaced(manifestName, "", "")
	noError(t, os.Truncate(truncated, 9000))
	const undecided = "suspected replicas-differ"
	for name, c := range map[string]struct{ file, says, not string }{
		"whole":         {whole, `3 servers, 1 account, 1 stream and 1 consumer.*replicas-differ] - ORDERS`, "INCOMPLETE"},
		"--no-streams":  {replaced(manifestName, `"stream_info"`, `"other"`), undecided, "CRITICAL"},
		"--no-details":  {replaced("/jetstream_info", "account_details", "other"), undecided, "CRITICAL"},
		"close looks":   {replaced(accountArtifact, `"time":"2026`, `"time":"2025`), undecided, "CRITICAL"},
		"no jsz":        {replaced(manifestName, `"jetstream_info"`, `"other"`), "INCOMPLETE", "CRITICAL"},
		"no JetStream":  {replaced("", `"jetstream(_info)?"`, `"other"`), "3 servers, 0 accounts", "INCOMPLETE"},
		"no streams":    {replaced("", `"(account_details|stream_info)"`, `"other"`), "INCOMPLETE", "CRITICAL"},
		"no routez":     {replaced(manifestName, `"routes"`, `"other"`), "INCOMPLETE", "missing-routes"},
		"unhealthy":     {replaced("n1/health", `"ok"`, `"error", "errors": [{"error": "ill"}]`), "n1: ill", "INCOMPLETE"},
		"no JSON":       {replaced("n2/variables", "}", ""), "INCOMPLETE.*n2/variables", "server-down"},
		"bad checksum":  {damaged(func(h *zip.FileHeader) { h.CRC32++ }), "INCOMPLETE.*checksum", "server-down"},
		"huge":          {damaged(func(h *zip.FileHeader) { h.UncompressedSize64 = 1 << 31 }), "than 256 MB", "server-down"},
		"a lost file":   {damaged(func(h *zip.FileHeader) { h.Name += "~" }), "INCOMPLETE.*not exist", "server-down"},
		"truncated":     {truncated, "truncated", "Checked"},
		"no manifest":   {replaced(manifestName, ".*", "7"), "is this an archive", "Checked"},
		"nothing in it": {replaced(manifestName, ".*", "{}"), "system account", "Checked"},
	} {
		var b strings.Builder
		if r, err := RunArchive(t.Context(), c.file, nil); err != nil {
			fmt.Fprint(&b, err)
		} else {
			noError(t, r.WriteAll(&b, false))
		}
		got := strings.Join(strings.Fields(b.String()), " ")
		if !regexp.MustCompile(c.says).MatchString(got) || strings.Contains(got, c.not) {
			t.Errorf("%s: want %q and no %q in\n%s", name, c.says, c.not, &b)
		}
	}
}
