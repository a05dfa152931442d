package faults

import (
	"errors"
	"maps"
	"path"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// raftLogPattern is a substring of the path of every Raft log.
const raftLogPattern = "/_js_/"

type tornParams struct {
	File  string   `json:"file" doc:"a part of the path of the logs, with * for any text; /streams/ is for messages"`
	Bytes byteSize `json:"bytes" doc:"how many zeros each log gains, 1 to 32KiB"`
}

// defineTornWrite defines a fault that simulates a power failure during an append, where the file
// system persisted the file's new size but not the new data. The file then ends with zeros.
func defineTornWrite() Definition {
	d := Definition{Name: "torn-write", Group: "disk", MinVictims: 1, Traits: EndsProcess | kills | cutsPower,
		Doc:       "cuts the power while the daemon appends to its Raft logs, so that they end with zeros",
		Mechanism: byFUSE}
	return d.takes(params(tornParams{File: raftLogPattern, Bytes: 100}, tornWrite))
}

// torn is a power failure followed by appending zeros to the matching logs.
type torn struct {
	*group
	file string
}

func tornWrite(name string, p tornParams, c Call) (Constructor, error) {
	zeros := Damage{"zeros", func(f cluster.FileInfo, _ readFunc) (cluster.Edit, error) {
		return cluster.Edit{Path: f.Path, Kind: cluster.EditWrite, Offset: f.Size, Data: make([]byte, p.Bytes)}, nil
	}}
	return func(victims ...cluster.NodeID) Fault {
		return torn{&group{newTarget(name, victims).Name(), []Fault{
			PowerFailure(cluster.PowerLoss{Seed: c.Seed})(victims...), DamageFile(zeros, newestBlocks(p.File))(victims...),
		}}, p.File}
	}, inRange("bytes", p.Bytes, 1, fileChunk)
}

func (f torn) fits(t Target, top cluster.Topology) error {
	if sites := t.metaGroup(top); f.file == raftLogPattern && len(sites) == 1 && len(sites[0].Nodes) == 1 {
		return errors.New("a single server has no Raft logs: tear its messages with 'file: /streams/'")
	}
	return nil
}

// newestBlocks selects, in each directory, the highest-numbered block file that matches pattern.
func newestBlocks(pattern string) StoreFile {
	return StoreFile{"log like " + pattern, func(files []cluster.FileInfo) (found []cluster.FileInfo, _ error) {
		newest := map[string]cluster.FileInfo{}
		for _, f := range files {
			dir := path.Dir(f.Path)
			if path.Ext(f.Path) == blockExt && cluster.PathHas(f.Path, pattern) && blockNumber(f) > blockNumber(newest[dir]) {
				newest[dir] = f
			}
		}
		if len(newest) == 0 {
			return nil, ErrNoFile
		}
		for _, dir := range slices.Sorted(maps.Keys(newest)) {
			found = append(found, newest[dir])
		}
		return found, nil
	}}
}
