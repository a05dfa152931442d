package discover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"

	"github.com/unibus/unibus/sut/spelling"
)

// Limits of the search.
const (
	maxDepth     = 4
	maxFiles     = 20_000
	maxFileBytes = 4 << 20
)

// skipped are folders with the files of other people, of tests and of earlier runs.
var skipped = []string{"node_modules", "vendor", "venv", "testdata", "proofs", "findings"}

// onlyHelm are the extensions of files that count only if they install a chart.
var onlyHelm = []string{".tf", ".gotmpl"}

// Signs of each kind of file. The parsers decide.
var (
	composeSign  = regexp.MustCompile(`(?m)^["']?(services|include)["']? *:`)
	includeSign  = regexp.MustCompile(`(?m)^["']?include["']? *:`)
	workloadSign = regexp.MustCompile(`\bkind"?: *["']?(StatefulSet|Deployment|ConfigMap|Secret)\b`)
	nackSign     = regexp.MustCompile(`(?m)^[ {-]*"?apiVersion"?: *["']?jetstream\.nats\.io/`)
	exportSign   = regexp.MustCompile(`"(num_replicas|durable_name|max_msgs|max_value_size|ack_policy)"\s*:\s*["\d-]|` +
		`"subjects"\s*:\s*\[\s*"[^"\s]*[.*>]|"retention"\s*:\s*"(limits|interest|workqueue)"|` +
		`"bucket"\s*:[^}]*"history"\s*:`)
)

// document is a file with its text.
type document struct {
	path string
	text []byte
}

// inventory sorts files by what they seem to be.
type inventory struct {
	compose, manifests, objects, configs []document

	helm []string // notes
}

// AddPath reads a file, or searches a folder.
func (d *Draft) AddPath(ctx context.Context, path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return d.addInventory(ctx, d.search(ctx, path))
	}
	text, err := spelling.ReadFile(path, maxFileBytes)
	if err != nil {
		return err
	}
	return d.addDocument(ctx, document{path, text})
}

// AddText reads the output of a command such as 'helm template'.
func (d *Draft) AddText(ctx context.Context, r io.Reader) error {
	text, err := spelling.Read(r, maxFileBytes)
	if err != nil {
		return fmt.Errorf("%s: %w", standardInput, err)
	}
	return d.addDocument(ctx, document{standardInput, text})
}

const standardInput = "standard input"

// addDocument reads a source that the user has named, which must be of use.
func (d *Draft) addDocument(ctx context.Context, doc document) error {
	var all inventory
	if known := all.sort(doc); !known && doc.path != standardInput {
		all.configs = []document{doc}
	}
	before, objects := len(d.notes), len(d.objects)
	if err := d.addInventory(ctx, all); err != nil || len(d.objects) > objects {
		return err
	}
	err := fmt.Errorf("%s has no servers or streams to add", doc.path)
	for _, n := range d.notes[before:] {
		if n.Outcome == Found {
			return nil
		}
		err = errors.Join(err, fmt.Errorf("%s: %s", n.Outcome, n.Text))
	}
	return err
}

func (all *inventory) sort(doc document) (known bool) {
	note := helmNote(doc)
	if note != "" {
		all.helm = append(all.helm, note)
	}
	if slices.Contains(onlyHelm, strings.ToLower(filepath.Ext(doc.path))) {
		return note != ""
	}
	if composeSign.Match(doc.text) {
		all.compose = append(all.compose, doc)
		return true
	}
	if known = workloadSign.Match(doc.text); known {
		all.manifests = append(all.manifests, doc)
	}
	if nackSign.Match(doc.text) || !known && exportSign.Match(doc.text) {
		all.objects, known = append(all.objects, doc), true
	}
	return known || note != "" && !isConfig(doc.path)
}

func isConfig(path string) bool {
	return slices.Contains([]string{".conf", ".cfg", ".config"}, strings.ToLower(filepath.Ext(path)))
}

func (d *Draft) search(ctx context.Context, dir string) (all inventory) {
	paths, complete := filesBelow(dir, maxDepth)
	if !complete {
		d.note(LeftOut, "all but the first %d files: name others with --from", maxFiles)
	}
	for _, path := range paths {
		ext := strings.ToLower(filepath.Ext(path))
		isData := slices.Contains([]string{".yaml", ".yml", ".json"}, ext) || slices.Contains(onlyHelm, ext)
		if ext == ".creds" {
			d.credentials = append(d.credentials, path)
		}
		if !isConfig(path) && !isData || ctx.Err() != nil {
			continue
		}
		switch text, err := spelling.ReadFile(path, maxFileBytes); {
		case err != nil:
			d.note(LeftOut, "%v", err)
		case isConfig(path):
			all.configs = append(all.configs, document{path, text})
		default:
			all.sort(document{path, text})
		}
	}
	return all
}

// filesBelow lists the regular files of a tree, level by level. The usual names of Compose files
// come first in their folder.
func filesBelow(root string, depth int) (paths []string, complete bool) {
	level, seen := []string{root}, 0
	for range depth + 1 {
		var next []string
		for _, dir := range level {
			entries, _ := os.ReadDir(dir) // such as the volume of a container
			slices.SortStableFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(rank(a), rank(b)) })
			for _, e := range entries {
				path := filepath.Join(dir, e.Name())
				switch seen++; {
				case seen > maxFiles:
					return paths, false
				case e.IsDir() && !isSkipped(e.Name()):
					next = append(next, path)
				case isFile(path) && !strings.HasPrefix(e.Name(), "."):
					paths = append(paths, path)
				}
			}
		}
		level = next
	}
	return paths, true
}

func rank(e fs.DirEntry) int {
	if at := slices.Index(cli.DefaultFileNames, e.Name()); at >= 0 {
		return at
	}
	return len(cli.DefaultFileNames)
}

func isSkipped(folder string) bool {
	own, _ := filepath.Match("chaos*.d", folder) // a valid pattern
	return own || slices.Contains(skipped, folder) || strings.HasPrefix(folder, ".") && folder != ".docker"
}

func (d *Draft) addInventory(ctx context.Context, all inventory) error {
	if err := d.addComposeFiles(ctx, all.compose); err != nil {
		return err
	}
	for _, note := range all.helm {
		d.note(LeftOut, "%s", note)
	}
	d.addManifests(all.manifests)
	d.addConfigs(all.configs)
	for _, doc := range all.objects {
		d.addObjectFile(doc)
	}
	return ctx.Err()
}
