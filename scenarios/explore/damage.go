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

// tearLogs appends zeros to each Raft log. A file system leaves them if the new size of a file reaches
// the disk, and the data does not.
func tearLogs(d *simulation.Disk) error {
	const entrySize = 100
	last := map[string]int{} // block, by directory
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

// A run has always meant by the pick of a direct damage what the catalogue calls bit. So its plan says bit.
const inRun, inPlan = `"pick"`, `"bit"`

// respelled returns steps whose direct damages have the other of these two keys.
func respelled(steps []engine.StepSpec, from, to string) (all []engine.StepSpec) {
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

// rot is flipBit without a trace in the times of the files: it writes membershipd's note of its clean
// stop again.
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
