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

	"github.com/unibus/unibus/sut/membershipd/durable"
)

// A journal tells a rerun which streams an unfinished restore has already brought back. It is a
// directory beside the backup, with one file for each such stream.
//
// The stream's content cannot tell that, because clients add and consume messages. A mark in the
// stream's configuration would be lost when an application updates the stream, and would make an
// application's idempotent create request fail.
//
// An entry identifies a stream by its creation time, which survives updates and restarts, and which no
// client can set. So no entry matches a stream that was created again, or a stream of another cluster.
type journal struct {
	dir     string
	entries map[string]journalEntry // by path, as they were when the run began
}

type journalEntry struct {
	Stream  string `json:"stream"`
	Digest  string `json:"digest"`  // of the saved stream, because another backup may get the same path
	Command string `json:"command"` // see [Choice.command]
	// Created has the creation times that the stream's leaders have reported. The node that received the
	// upload reports a later time than the other replicas.
	Created []time.Time `json:"created"`
}

// readJournal skips what it cannot read. A stream without an entry counts as any other existing stream.
func readJournal(b *File) journal {
	j := journal{dir: b.Path + ".restoring", entries: map[string]journalEntry{}}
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

// find returns the paths of the entries by which the stream with that creation time is a restored copy of s.
// continues reports whether the given command has written one of them.
func (j journal) find(s Stream, created time.Time, command string) (paths []string, continues bool) {
	for path, e := range j.entries {
		if e.Stream == s.Name && e.Digest == s.digest && slices.ContainsFunc(e.Created, created.Equal) {
			paths = append(paths, path)
			continues = continues || e.Command == command
		}
	}
	return paths, continues
}

// command returns a digest of what the choice restores and replaces, which is the same for a rerun.
func (c Choice) command() string {
	set := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %t", set(c.Streams), set(c.Replace), c.Access)))
}

// remove deletes these entries, and the directory if it is then empty. Other entries may belong to a
// restore of other streams, or into another cluster.
func (j journal) remove(paths []string) {
	for _, path := range append(paths, j.dir) {
		_ = os.Remove(path) // an entry that stays is still true
	}
}
