package faults

import (
	"errors"
	"maps"
	"path"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the fault "torn-write", which tests that a server recovers from a log that ends with a partly
// written record. The fault has two parts, which are injected in order: it cuts a node's power, and then appends zeros
// to the newest block file of each matching log.

// raftLogPattern is a substring of the path of every Raft log.
const raftLogPattern = "/_js_/"

type tornParams struct {
	File  string   `json:"file" doc:"a part of the path of the logs, with * for any text; /streams/ selects messages"`
	Bytes byteSize `json:"bytes" doc:"how many zero bytes are appended to each log, 1 to 32KiB"`
}

// defineTornWrite defines a fault that simulates a power failure during an append, where the file
// system persisted the file's new size but not the new data. The file then ends with zeros.
func defineTornWrite() Definition {
	d := Definition{Name: "torn-write", Group: "disk", MinVictims: 1, Traits: EndsProcess | traitKills | traitCutsPower,
		Doc:       "cuts the power while the server appends to its Raft logs, so that the logs end with zeros",
		Mechanism: byFUSE}
	return d.withParamSet(params(tornParams{File: raftLogPattern, Bytes: 100}, tornWrite))
}

// torn is a power failure followed by appending zeros to the matching logs.
type torn struct {
	*group
	file string
}

// tornWrite validates the parameters, and returns the fault's constructor. The upper limit of p.Bytes is fileChunk,
// the most that one file edit can write.
func tornWrite(name string, p tornParams, c Call) (Constructor, error) {
	zeros := Damage{"zeros", func(f cluster.FileInfo, _ readFunc) (cluster.Edit, error) {
		return cluster.Edit{Path: f.Path, Kind: cluster.EditWrite, Offset: f.Size, Data: make([]byte, p.Bytes)}, nil
	}}
	return func(victims ...cluster.NodeID) Fault {
		parts := []Fault{
			PowerFailure(cluster.PowerLoss{Seed: c.Seed})(victims...),
			DamageFile(zeros, newestBlocks(p.File))(victims...),
		}
		return torn{group: &group{newTarget(name, victims).Name(), parts}, file: p.File}
	}, checkRange("bytes", p.Bytes, 1, fileChunk)
}

// fits rejects the step, before any node starts, if it would find no file to damage: a standalone server has no Raft
// logs.
func (f torn) fits(t Target, top cluster.Topology) error {
	// sites are the clusters that store the streams of the target's JetStream domain.
	if sites := t.metaGroupSites(top); f.file == raftLogPattern && len(sites) == 1 && len(sites[0].Nodes) == 1 {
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
			// For a directory that is not in newest yet, blockNumber returns 0. Block numbers start at 1.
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
