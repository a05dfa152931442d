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

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file finds a project's NATS setup for 'chaos init'. It searches a folder and classifies the files: server
// configurations by their extension, and Compose files, Kubernetes manifests and objects by their content. It passes
// each kind to its reader, which adds what it finds to the Draft, the experiment file being written.
//
// Objects are streams and consumers, defined by NACK resources (the JetStream controller for Kubernetes) or by JSON
// that the nats command has exported.

// Limits of the search.
const (
	maxDepth     = 4
	maxFiles     = 20_000
	maxFileBytes = 4 << 20
)

// skippedDirs names directories that hold dependencies, test data or the output of earlier runs.
var skippedDirs = []string{"node_modules", "vendor", "venv", "testdata", "proofs", "findings"}

// helmExtensions lists the extensions of files that matter only if they install a Helm chart.
var helmExtensions = []string{".tf", ".gotmpl"}

// These patterns cheaply guess the kind of a file. The parser for that kind has the last word.
var (
	composePattern  = regexp.MustCompile(`(?m)^["']?(services|include)["']? *:`)
	includePattern  = regexp.MustCompile(`(?m)^["']?include["']? *:`)
	workloadPattern = regexp.MustCompile(`\bkind"?: *["']?(StatefulSet|Deployment|ConfigMap|Secret)\b`)
	nackPattern     = regexp.MustCompile(`(?m)^[ {-]*"?apiVersion"?: *["']?jetstream\.nats\.io/`)
	exportPattern   = regexp.MustCompile(`"(num_replicas|durable_name|max_msgs|max_value_size|ack_policy)"\s*:\s*["\d-]|` +
		`"subjects"\s*:\s*\[\s*"[^"\s]*[.*>]|"retention"\s*:\s*"(limits|interest|workqueue)"|` +
		`"bucket"\s*:[^}]*"history"\s*:`)
)

// document is a file with its text.
type document struct {
	path string
	text []byte
}

// inventory groups files by their apparent kind.
type inventory struct {
	compose, manifests, objects, configs []document

	helm []string // report notes about Helm charts, which are not read
}

// AddPath adds a file, or all relevant files in a folder, as sources.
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

// AddText adds a source from standard input, such as the output of 'helm template'.
func (d *Draft) AddText(ctx context.Context, r io.Reader) error {
	text, err := spelling.Read(r, maxFileBytes)
	if err != nil {
		return fmt.Errorf("%s: %w", standardInput, err)
	}
	return d.addDocument(ctx, document{standardInput, text})
}

// standardInput is the document path of text passed to [Draft.AddText].
const standardInput = "standard input"

// addDocument adds a source that the user named explicitly. Unlike a file found by searching, it is an error if
// the source contributes nothing. A file of no known kind is tried as a nats-server configuration.
func (d *Draft) addDocument(ctx context.Context, doc document) error {
	var inv inventory
	if known := inv.classify(doc); !known && doc.path != standardInput {
		inv.configs = []document{doc}
	}
	notesBefore := len(d.notes)
	objectsBefore := len(d.objects)
	if err := d.addInventory(ctx, inv); err != nil || len(d.objects) > objectsBefore {
		return err
	}
	// It added no objects. A new note with the outcome Found shows that it added something else. Any other notes
	// explain the error.
	err := fmt.Errorf("%s has no servers or streams to add", doc.path)
	for _, n := range d.notes[notesBefore:] {
		if n.Outcome == Found {
			return nil
		}
		err = errors.Join(err, fmt.Errorf("%s: %s", n.Outcome, n.Text))
	}
	return err
}

// classify adds doc to the matching lists, and reports whether it recognised the kind.
func (inv *inventory) classify(doc document) (known bool) {
	note := helmNote(doc)
	if note != "" {
		inv.helm = append(inv.helm, note)
	}
	if slices.Contains(helmExtensions, strings.ToLower(filepath.Ext(doc.path))) {
		return note != ""
	}
	if composePattern.Match(doc.text) {
		inv.compose = append(inv.compose, doc)
		return true
	}
	// One file can hold both Kubernetes workloads and NACK resources.
	if known = workloadPattern.Match(doc.text); known {
		inv.manifests = append(inv.manifests, doc)
	}
	if nackPattern.Match(doc.text) || !known && exportPattern.Match(doc.text) {
		inv.objects = append(inv.objects, doc)
		known = true
	}
	// A file that is named like a server configuration stays unknown even with a Helm note, so it is still tried as one.
	return known || note != "" && !isConfig(doc.path)
}

func isConfig(path string) bool {
	return slices.Contains([]string{".conf", ".cfg", ".config"}, strings.ToLower(filepath.Ext(path)))
}

// search classifies the files below dir, and records any .creds files in the draft.
func (d *Draft) search(ctx context.Context, dir string) (inv inventory) {
	paths, complete := filesBelow(dir, maxDepth)
	if !complete {
		d.note(LeftOut, "all files after the first %d; use --from to name the file or folder to read", maxFiles)
	}
	for _, path := range paths {
		ext := strings.ToLower(filepath.Ext(path))
		isData := slices.Contains([]string{".yaml", ".yml", ".json"}, ext) || slices.Contains(helmExtensions, ext)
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
			inv.configs = append(inv.configs, document{path, text})
		default:
			inv.classify(document{path, text})
		}
	}
	return inv
}

// filesBelow lists the regular, non-hidden files below root breadth-first, with Compose's default file names
// first in each directory. complete is false if it stopped at maxFiles.
func filesBelow(root string, depth int) (paths []string, complete bool) {
	level := []string{root}
	seen := 0
	for range depth + 1 {
		var next []string
		for _, dir := range level {
			entries, _ := os.ReadDir(dir) // skip unreadable directories, such as a container's volume
			slices.SortStableFunc(entries, func(a, b fs.DirEntry) int {
				return cmp.Compare(composeNameRank(a), composeNameRank(b))
			})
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

// composeNameRank orders Compose's default file names by precedence, ahead of all other names.
func composeNameRank(e fs.DirEntry) int {
	if at := slices.Index(cli.DefaultFileNames, e.Name()); at >= 0 {
		return at
	}
	return len(cli.DefaultFileNames)
}

// isSkipped reports whether the search ignores a folder. Folders such as chaos.d hold the output of 'chaos init'.
func isSkipped(folder string) bool {
	isSupportDir, _ := filepath.Match("chaos*.d", folder) // the pattern is valid
	isHidden := strings.HasPrefix(folder, ".") && folder != ".docker"
	return isSupportDir || isHidden || slices.Contains(skippedDirs, folder)
}

// addInventory adds the classified files. The order matters, because the first source with servers wins.
func (d *Draft) addInventory(ctx context.Context, inv inventory) error {
	if err := d.addComposeFiles(ctx, inv.compose); err != nil {
		return err
	}
	for _, note := range inv.helm {
		d.note(LeftOut, "%s", note)
	}
	d.addManifests(inv.manifests)
	d.addConfigs(inv.configs)
	for _, doc := range inv.objects {
		d.addObjectFile(doc)
	}
	return ctx.Err()
}
