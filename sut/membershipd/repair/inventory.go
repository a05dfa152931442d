package repair

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/base/durable"
)

// inventoriesFile is the file in the data directory that holds the inventories, as a JSON object by node name.
const inventoriesFile = "unreplicated.json"

// inventories stores the latest inventory that each node has announced: the Raft group names of the streams of which
// that node has the only replica, and their incarnations. See vanished.go.
type inventories struct {
	path string

	mu     sync.Mutex
	byNode map[string][]string // as in the file; nil until the file has been read
}

// of returns a node's inventory.
func (i *inventories) of(node string) []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.load()
	return slices.Clone(i.byNode[node])
}

// save replaces a node's inventory. It writes the file only if the inventory has changed.
func (i *inventories) save(node string, groups []string) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.load()
	if slices.Equal(i.byNode[node], groups) {
		return nil
	}
	next := maps.Clone(i.byNode)
	next[node] = groups
	b, _ := json.Marshal(next) // strings always can be
	if err := durable.Replace(i.path, b); err != nil {
		return err
	}
	i.byNode = next
	return nil
}

// load reads the file once. A missing or damaged file counts as empty, and later announcements fill it again.
func (i *inventories) load() {
	if i.byNode != nil {
		return
	}
	b, _ := os.ReadFile(i.path)
	if json.Unmarshal(b, &i.byNode) != nil || i.byNode == nil {
		i.byNode = map[string][]string{}
	}
}
