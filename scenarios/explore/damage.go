package explore

import (
	"bytes"
	"errors"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// This file implements the faults that edit the files of a simulated node directly, from outside the simulation:
// torn writes, bit flips and bit rot.

// tearLogs simulates a torn write by appending zeros to the last block of each Raft log. A file system leaves
// such zeros if a file's new size reaches the disk and its data does not.
func tearLogs(d *simulation.Disk) error {
	const entrySize = 100    // bytes of the entry whose write is torn
	last := map[string]int{} // highest block number, by directory
	for _, file := range d.Files("/") {
		dir, name := path.Split(file)
		// The blocks of a Raft log are the numbered .blk files below /_js_/.
		if n, err := strconv.Atoi(strings.TrimSuffix(name, ".blk")); err == nil && strings.Contains(dir, "/_js_/") {
			last[dir] = max(last[dir], n)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(last)) {
		file := dir + strconv.Itoa(last[dir]) + ".blk"
		b, err := d.Read(file)
		if err != nil {
			return err
		}
		if err := d.Write(file, append(b, make([]byte, entrySize)...)); err != nil {
			return err
		}
	}
	return nil
}

// flipBit inverts one bit in one of the files whose paths match pathPattern. choice selects the file and the bit, as in
// [faults.ChooseBit]. It does nothing if no such file has any content.
func flipBit(d *simulation.Disk, pathPattern string, choice int) (err error) {
	var files []cluster.FileInfo
	content := map[string][]byte{}
	for _, file := range d.Files("/") {
		if content[file], err = d.Read(file); err != nil {
			return err
		}
		files = append(files, cluster.FileInfo{Path: file, Size: int64(len(content[file]))})
	}
	f, bit, err := faults.ChooseBit(files, pathPattern, choice)
	if errors.Is(err, faults.ErrNoFile) { // ChooseBit's only error
		return nil
	}
	content[f.Path][bit/8] ^= 1 << (bit % 8)
	return d.Write(f.Path, content[f.Path])
}

// damageKeyInRun and damageKeyInPlan are two keys for the same argument of a damage step that the explorer injects
// directly. A [Run] calls it "pick", but the catalogue, and therefore a plan, calls it "bit".
const damageKeyInRun, damageKeyInPlan = `"pick"`, `"bit"`

// renameDamageKey returns steps with the argument key from replaced by to in each directly injected damage step.
func renameDamageKey(steps []engine.StepSpec, from, to string) (all []engine.StepSpec) {
	for _, step := range steps {
		renamed := step
		renamed.Args = bytes.Replace(step.Args, []byte(from), []byte(to), 1)
		// Only one of the two spellings is direct, that is, applied by the explorer and not by the harness. If the
		// renaming does not change that, the step is an ordinary damage step and keeps its own "pick" or "bit".
		if step.Verb == "damage" && isDirect(step) != isDirect(renamed) {
			step = renamed
		}
		all = append(all, step)
	}
	return all
}

// injectBitRot simulates bit rot on a stopped node. It flips a bit and then rewrites membershipd's clean-stop marker,
// so that the modification times do not reveal a change after the stop.
func injectBitRot(d *simulation.Disk, pathPattern string, choice int) error {
	if err := flipBit(d, pathPattern, choice); err != nil {
		return err
	}
	files := d.Files("/")
	i := slices.IndexFunc(files, func(file string) bool { return path.Base(file) == "clean-stop.json" })
	if i < 0 {
		return nil
	}
	marker, err := d.Read(files[i])
	if err != nil {
		return err
	}
	return d.Write(files[i], marker)
}
