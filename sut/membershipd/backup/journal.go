package backup

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
)

// This file lets a restore that was killed or has failed continue where it stopped.

// A journal tells a rerun which streams an unfinished restore has already restored. It is a
// directory next to the backup file, with one file for each such stream.
//
// The stream's messages cannot show this, because clients add and consume messages. A marker in the
// stream's configuration would be lost when an application updates the stream, and would make an
// application's idempotent create request fail.
//
// An entry identifies a stream by its creation time, which survives updates and restarts, and which
// no client can set. So no entry matches a stream that was recreated, or a stream of another
// cluster.
type journal struct {
	dir     string
	entries map[string]journalEntry // by path, as they were when the run began
}

// A journalEntry records that one stream was uploaded and verified.
type journalEntry struct {
	Stream  string `json:"stream"`
	Digest  string `json:"digest"`  // of the saved stream, because another backup may get the same path
	Command string `json:"command"` // see [Choice.commandDigest]
	// Created holds the creation times that the stream's leaders have reported. There can be
	// several, because the node that received the upload reports a later time than the other
	// replicas.
	Created []time.Time `json:"created"`
}

// readJournal loads the backup's journal, and skips entries that it cannot read. That is safe: a
// stream without an entry is treated like any other existing stream.
func readJournal(backupFile *File) journal {
	j := journal{dir: backupFile.Path + ".restoring", entries: map[string]journalEntry{}}
	files, _ := os.ReadDir(j.dir)
	for _, f := range files {
		path := filepath.Join(j.dir, f.Name())
		var e journalEntry
		if content, err := os.ReadFile(path); err == nil && json.Unmarshal(content, &e) == nil {
			j.entries[path] = e
		}
	}
	return j
}

// add writes an entry, and returns its path.
func (j journal) add(e journalEntry) (string, error) {
	content, err := json.Marshal(e)
	if err != nil {
		return "", err
	}
	path := filepath.Join(j.dir, rand.Text()+".json")
	return path, durable.Create(path, content)
}

// find returns the paths of the entries which show that the stream with the given creation time was
// restored from saved. sameCommand reports whether one of them has the given command digest.
func (j journal) find(saved Stream, created time.Time, command string) (paths []string, sameCommand bool) {
	for path, e := range j.entries {
		if e.Stream == saved.Name && e.Digest == saved.digest && slices.ContainsFunc(e.Created, created.Equal) {
			paths = append(paths, path)
			sameCommand = sameCommand || e.Command == command
		}
	}
	return paths, sameCommand
}

// commandDigest returns a digest of what the user has chosen to restore and to replace. A rerun of
// the same command has the same digest.
func (c Choice) commandDigest() string {
	set := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %t", set(c.Streams), set(c.Replace), c.Access)))
}

// remove deletes the given entries, and the directory if it is then empty. Other entries may belong
// to a restore of other streams, or into another cluster.
func (j journal) remove(paths []string) {
	for _, path := range append(paths, j.dir) {
		_ = os.Remove(path) // an entry that stays is still true
	}
}
