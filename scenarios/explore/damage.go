//go:build !wasip1

package explore

import (
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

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

// flipBit inverts a bit in a file whose path contains part. n chooses the file, and the bit in it.
func flipBit(d *simulation.Disk, part string, n int) error {
	files := slices.DeleteFunc(d.Files("/"), func(file string) bool { return !cluster.PathHas(file, part) })
	if len(files) == 0 {
		return nil
	}
	file := files[n%len(files)]
	b, err := d.Read(file)
	if err != nil || len(b) == 0 {
		return err
	}
	bit := n / len(files) % (8 * len(b))
	b[bit/8] ^= 1 << (bit % 8)
	return d.Write(file, b)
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
