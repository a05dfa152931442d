package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/cluster"
)

// StoreFile names a file of nats-server's store by its purpose. The layout is the same from v2.9 to
// v2.15.
type StoreFile struct {
	name string
	find func(files []cluster.FileInfo) ([]cluster.FileInfo, error) // at least one
}

// String is "block 1 of BUS/ORDERS".
func (f StoreFile) String() string { return f.name }

// ErrNoFile means that a node has no such file.
var ErrNoFile = errors.New("the node has no such file")

// Patterns of files below the data directory.
const (
	streamBlocks  = "jetstream/%s/streams/%s/msgs/*" + blockExt // by account and stream
	metaSnapshots = "jetstream/*/_js_/_meta_/snapshots/snap.*"
	blockExt      = ".blk"
)

// StreamBlock is the n-th message block of a stream, counted from 1 for the oldest. 0 means the
// newest.
func StreamBlock(account, stream string, n int) StoreFile {
	name := fmt.Sprintf("block %d", n)
	if n == 0 {
		name = "newest block"
	}
	return StoreFile{fmt.Sprintf("%s of %s/%s", name, account, stream),
		func(files []cluster.FileInfo) ([]cluster.FileInfo, error) {
			found := match(files, fmt.Sprintf(streamBlocks, account, stream))
			slices.SortFunc(found, func(a, b cluster.FileInfo) int { return blockNumber(a) - blockNumber(b) })
			if n > len(found) || len(found) == 0 {
				return nil, fmt.Errorf("%w: the stream has %s", ErrNoFile, english.Plural(len(found), "block", ""))
			}
			return found[cmp.Or(n, len(found))-1:][:1], nil
		}}
}

// MetaSnapshot is the newest snapshot of the meta group.
func MetaSnapshot() StoreFile {
	return StoreFile{"meta snapshot", func(files []cluster.FileInfo) ([]cluster.FileInfo, error) {
		found := match(files, metaSnapshots)
		if len(found) == 0 {
			return nil, ErrNoFile
		}
		return []cluster.FileInfo{slices.MaxFunc(found, func(a, b cluster.FileInfo) int {
			return cmp.Or(a.Modified.Compare(b.Modified), strings.Compare(a.Path, b.Path))
		})}, nil
	}}
}

func match(files []cluster.FileInfo, pattern string) []cluster.FileInfo {
	return slices.DeleteFunc(slices.Clone(files), func(f cluster.FileInfo) bool {
		ok, err := path.Match(pattern, f.Path)
		return err != nil || !ok
	})
}

func blockNumber(f cluster.FileInfo) int {
	n, _ := strconv.Atoi(strings.TrimSuffix(path.Base(f.Path), blockExt)) // 0 for another file
	return n
}

// locate finds the files on a node.
func (f StoreFile) locate(ctx context.Context, n cluster.Node) (cluster.Editable, []cluster.FileInfo, error) {
	e, files, err := listFiles(ctx, n)
	if err != nil {
		return nil, nil, err
	}
	found, err := f.find(files)
	return e, found, nodeError(n.ID(), "find the "+f.name+" of", err)
}

func listFiles(ctx context.Context, n cluster.Node) (cluster.Editable, []cluster.FileInfo, error) {
	e, ok := n.(cluster.Editable)
	if !ok {
		return nil, nil, fmt.Errorf("reach files of %s: %w", n.ID(), ErrUnsupported)
	}
	files, err := e.Files(ctx)
	return e, files, nodeError(n.ID(), "list files of", err)
}
