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

// tearLogs simulates a torn write by appending zeros to the last block of each Raft log. A file system leaves
// such zeros if a file's new size reaches the disk and its data does not.
func tearLogs(d *simulation.Disk) error {
	const entrySize = 100
	last := map[string]int{} // highest block number, by directory
	for _, file := range d.Files("/") {
		dir, name := path.Split(file)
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

// flipBit inverts the bit that [faults.ChooseBit] chooses, if there is one.
func flipBit(d *simulation.Disk, part string, n int) (err error) {
	var files []cluster.FileInfo
	content := map[string][]byte{}
	for _, file := range d.Files("/") {
		if content[file], err = d.Read(file); err != nil {
			return err
		}
		files = append(files, cluster.FileInfo{Path: file, Size: int64(len(content[file]))})
	}
	f, bit, err := faults.ChooseBit(files, part, n)
	if errors.Is(err, faults.ErrNoFile) {
		return nil
	}
	content[f.Path][bit/8] ^= 1 << (bit % 8)
	return d.Write(f.Path, content[f.Path])
}

// inRun and inPlan are two keys for the same argument of a damage step that the explorer injects directly. A
// [Run] calls it "pick", but the catalogue, and therefore a plan, calls it "bit".
const inRun, inPlan = `"pick"`, `"bit"`

// renameDamageKey returns steps with the argument key from replaced by to in each directly injected damage step.
func renameDamageKey(steps []engine.StepSpec, from, to string) (all []engine.StepSpec) {
	for _, step := range steps {
		other := step
		other.Args = bytes.Replace(step.Args, []byte(from), []byte(to), 1)
		if step.Verb == "damage" && isDirect(step) != isDirect(other) {
			step = other
		}
		all = append(all, step)
	}
	return all
}

// rot simulates bit rot on a stopped node. It flips a bit and then rewrites membershipd's clean-stop marker, so
// that the modification times do not reveal a change after the stop.
func rot(d *simulation.Disk, part string, n int) error {
	if err := flipBit(d, part, n); err != nil {
		return err
	}
	files := d.Files("/")
	i := slices.IndexFunc(files, func(file string) bool { return path.Base(file) == "clean-stop.json" })
	if i < 0 {
		return nil
	}
	note, err := d.Read(files[i])
	if err != nil {
		return err
	}
	return d.Write(files[i], note)
}
