package faults

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// This file implements the "damage" step, which stops a daemon and corrupts one file in its store.
//
// The file and the offset are derived from a single number, so that a step is reproducible. That
// number is the "pick" parameter, or the step's seed by default. The "bit" parameter selects a
// different mapping, which is shared with 'chaos explore'; see ChooseBit.

// Values of the "how" parameter.
const (
	howBitFlip  = "bit-flip"
	howTruncate = "truncate"
	howRemove   = "remove"
)

type damageParams struct {
	How      string   `json:"how" doc:"bit-flip, truncate or remove"`
	Stream   string   `json:"stream" doc:"the stream whose files are damaged; default: the target's stream, else any"`
	File     string   `json:"file" doc:"a part of the path, with * for any text; default: a block of messages"`
	Position *float64 `json:"position" doc:"where in the file, in percent from 0 to 99; default: chosen by pick"`
	Pick     int      `json:"pick" doc:"a number that chooses the file and the position in it; default: from the seed"`
	Bit      *int     `json:"bit" doc:"instead of pick: chooses the file and the bit as 'chaos explore' does"`
	Graceful bool     `json:"graceful" doc:"stop the server with SIGTERM instead of SIGKILL"`
}

func defineDamage() Definition {
	d := Definition{Name: "damage", Group: "disk", MinVictims: 1, Traits: EndsProcess | traitKills | LosesData,
		Doc:       "stops the server, then flips a bit in a file, or truncates or removes the file; healing restarts it",
		Mechanism: "a signal, then the agent edits the file"}
	return d.withParamSet(params(damageParams{How: howBitFlip}, damageStep))
}

// damageStep validates the parameters of a damage step. It returns the constructor of a fault that first stops the
// target nodes, and then edits a file on each.
func damageStep(name string, p damageParams, c Call) (Constructor, error) {
	pick := cmp.Or(p.Pick, int(c.Seed%math.MaxInt32))
	damage, err := p.damage(pick)
	if err != nil {
		return nil, err
	}
	if err := checkRange("pick", p.Pick, 0, math.MaxInt32); err != nil {
		return nil, err
	}
	stop := killAndWait()
	if p.Graceful {
		stop = Stop()
	}
	if p.Bit != nil {
		hasOtherParams := p.How != howBitFlip || p.Stream != "" || p.Position != nil || p.Pick != 0
		if p.File == "" || *p.Bit < 0 || hasOtherParams {
			return nil, errors.New("'bit' must be 0 or more, requires 'file', and allows no other parameter but 'graceful'")
		}
		return withStopFirst(stop, flipChosenBit(name, p.File, *p.Bit)), nil
	}
	stream := p.Stream
	// A pattern is not limited to the target's stream, because it may match Raft files, which are outside the
	// stream's directory.
	if stream == "" && p.File == "" {
		stream = c.Target.Stream
	}
	return withStopFirst(stop, damageConstructor(name, damage, matchingFile(stream, p.File, pick))), nil
}

// damage returns the edit that p describes. pick selects the bit within a byte and, unless
// p.Position is set, the byte offset.
//
// For example, pick 83 flips bit 3 of byte 10, if the file is that long.
func (p damageParams) damage(pick int) (Damage, error) {
	if p.Position != nil {
		if p.How == howRemove {
			return Damage{}, errors.New("'position' has no effect when the file is removed: omit it")
		}
		if err := checkRange("position", *p.Position, 0, 99); err != nil {
			return Damage{}, err
		}
	}
	// f.Size is not 0, because matchingFile skips empty files.
	offsetIn := func(f cluster.FileInfo) int64 {
		if p.Position != nil {
			return int64(*p.Position / 100 * float64(f.Size))
		}
		return int64(pick) / 8 % f.Size
	}
	switch p.How {
	case howBitFlip:
		return Damage{name: p.How, edit: func(f cluster.FileInfo, read readFunc) (cluster.Edit, error) {
			return flip(f, read, offsetIn(f), 1<<(pick%8))
		}}, nil
	case howTruncate:
		return Damage{name: p.How, edit: func(f cluster.FileInfo, _ readFunc) (cluster.Edit, error) {
			return cluster.Edit{Path: f.Path, Kind: cluster.EditTruncate, Offset: offsetIn(f)}, nil
		}}, nil
	case howRemove:
		return Damage{name: p.How, edit: func(f cluster.FileInfo, _ readFunc) (cluster.Edit, error) {
			return cluster.Edit{Path: f.Path, Kind: cluster.EditRemove}, nil
		}}, nil
	}
	return Damage{}, fmt.Errorf("how cannot be %q%s", p.How,
		suggestionSuffix(p.How, []string{howBitFlip, howTruncate, howRemove}, "use one of"))
}

// matchingFile selects one non-empty file that belongs to stream and matches pattern, using pick as
// an index into the sorted matches. An empty stream means any stream, and an empty pattern means
// any message block.
func matchingFile(stream, pattern string, pick int) StoreFile {
	name := "file like " + pattern // describes the selection in reports
	dir := ""
	if pattern == "" {
		name, pattern = "block of messages", "/streams/*/msgs/*"+blockExt
	}
	if stream != "" {
		name = name + " of " + stream
		dir = "/streams/" + stream + "/"
	}
	return StoreFile{name: name, find: func(files []cluster.FileInfo) ([]cluster.FileInfo, error) {
		found := slices.DeleteFunc(slices.Clone(files), func(f cluster.FileInfo) bool {
			return f.Size == 0 || !strings.Contains(f.Path, dir) || !cluster.PathHas(f.Path, pattern)
		})
		if len(found) == 0 {
			return nil, ErrNoFile
		}
		slices.SortFunc(found, func(a, b cluster.FileInfo) int { return strings.Compare(a.Path, b.Path) })
		i := pick % len(found)
		return found[i : i+1], nil
	}}
}

// ChooseBit returns the file and the bit offset that the damage fault flips for its "file"
// (pattern) and "bit" parameters. Consecutive values of bit rotate through the matching files in
// path order, and each full rotation advances the offset by one bit. If the selected file is empty,
// the next one is used. ChooseBit returns [ErrNoFile] if no non-empty file matches.
func ChooseBit(files []cluster.FileInfo, pattern string, bit int) (cluster.FileInfo, int64, error) {
	found := slices.DeleteFunc(slices.Clone(files), func(f cluster.FileInfo) bool {
		return !cluster.PathHas(f.Path, pattern)
	})
	slices.SortFunc(found, func(a, b cluster.FileInfo) int {
		return slices.Compare(strings.Split(a.Path, "/"), strings.Split(b.Path, "/"))
	})
	for i := range found {
		if f := found[(bit%len(found)+i)%len(found)]; f.Size > 0 {
			return f, int64(bit/len(found)) % (8 * f.Size), nil
		}
	}
	return cluster.FileInfo{}, 0, ErrNoFile
}

// flipChosenBit returns the constructor of a fault that flips the bit which ChooseBit selects.
func flipChosenBit(name, pattern string, bit int) Constructor {
	find := func(files []cluster.FileInfo) ([]cluster.FileInfo, error) {
		f, _, err := ChooseBit(files, pattern, bit)
		return []cluster.FileInfo{f}, err
	}
	file := StoreFile{name: "file like " + pattern, find: find}
	return damageAmong(name, file, func(files []cluster.FileInfo) Damage {
		_, bitOffset, _ := ChooseBit(files, pattern, bit) // the file selector above reports the error
		return Damage{name: howBitFlip, edit: func(f cluster.FileInfo, read readFunc) (cluster.Edit, error) {
			return flip(f, read, bitOffset/8, 1<<(bitOffset%8))
		}}
	})
}
