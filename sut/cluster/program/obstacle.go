package program

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file explains why a user's package cannot run in the simulation. It searches the package's import graph for
// database drivers, child processes and cgo, and reports the shortest import chain that leads to one. The search
// for databases and child processes is a heuristic, based on import paths and source text.

// An Obstacle is an import that prevents a package from running in the simulation.
type Obstacle struct {
	Chain []string // import paths; each package imports the next, and the last is the cause
	Why   string   // what the last package does, such as "uses cgo"
}

func (o *Obstacle) Error() string {
	text := o.Chain[len(o.Chain)-1] + " " + strings.ReplaceAll(o.Why, "\n", "\n    ")
	if len(o.Chain) > 1 {
		text += "\n  " + strings.Join(o.Chain, "\n    imports ")
	}
	return text
}

// databaseClients are the import path prefixes of common database clients that do not register with database/sql.
var databaseClients = []string{
	"github.com/jackc/pgx", "github.com/jackc/pgconn", "github.com/go-pg/pg", "go.mongodb.org/mongo-driver/mongo",
	"go.mongodb.org/mongo-driver/v2/mongo", "github.com/redis/go-redis", "github.com/go-redis/redis",
	"github.com/gomodule/redigo", "github.com/redis/rueidis", "github.com/valkey-io/valkey-go", "github.com/gocql/gocql",
	"github.com/bradfitz/gomemcache", "github.com/elastic/go-elasticsearch", "go.etcd.io/etcd/client/v3",
	"github.com/aws/aws-sdk-go-v2/service/dynamodb",
}

// A listedPackage is a package as 'go list -json' describes it.
type listedPackage struct {
	ImportPath, Name, Dir      string
	Standard, DepOnly          bool
	Imports, GoFiles, CgoFiles []string
	Module                     struct {
		Dir  string
		Main bool
	}

	importer *listedPackage // the previous package on the shortest import chain from the root
}

// An importGraph is a root package followed by its transitive imports, in breadth-first order.
type importGraph []*listedPackage

// listImports returns p's import graph. It enables cgo, because go list would otherwise not report CgoFiles.
func (b *builder) listImports(ctx context.Context, p Package) (importGraph, error) {
	lister := *b
	lister.cgo = true
	out, err := lister.run(ctx, p.Dir, append([]string{"list", "-e", "-deps", fmt.Sprint("-test=", p.Test),
		"-json=ImportPath,Name,Dir,Standard,DepOnly,Imports,GoFiles,CgoFiles,Module"}, p.flags()...)...)
	if err != nil {
		return nil, err
	}
	var g importGraph
	unseen := map[string]*listedPackage{}
	for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
		l := &listedPackage{}
		if err := d.Decode(l); err != nil {
			return nil, fmt.Errorf("read the imports of %s: %w", p.Dir, err)
		}
		if l.DepOnly {
			unseen[l.ImportPath] = l
		} else {
			g = append(g, l)
		}
		l.ImportPath, _, _ = strings.Cut(l.ImportPath, " ") // "shop [shop.test]"
	}
	if len(g) == 0 {
		return nil, fmt.Errorf("%s has no Go package", p.Dir)
	}
	return g.withImports(unseen), nil
}

// withImports appends the packages in unseen that g imports, breadth first. It does not follow the imports of the
// standard library or of natstest, which are known to work in the simulation.
func (g importGraph) withImports(unseen map[string]*listedPackage) importGraph {
	for i := 0; i < len(g); i++ {
		if g[i].Standard || g[i].ImportPath == module+"/scenarios/natstest" {
			continue
		}
		for _, path := range g[i].Imports {
			if l := unseen[path]; l != nil {
				l.importer = g[i]
				g = append(g, l)
				delete(unseen, path)
			}
		}
	}
	return g
}

func (g importGraph) root() *listedPackage { return g[0] }

// findObstacle returns an import that compiles but cannot work on a simulated machine, or nil. Many libraries
// import os/exec for a rarely used feature, so os/exec counts only if the user's own module imports it.
func (g importGraph) findObstacle() *Obstacle {
	const noDatabase = ", and the simulation has no database"
	for _, l := range g {
		isClient := func(path string) bool { return strings.HasPrefix(l.ImportPath+"/", path+"/") }
		if slices.ContainsFunc(databaseClients, isClient) || l.callsSQL("Register") {
			return l.obstacle("is a database driver" + noDatabase)
		}
	}
	for _, l := range g {
		switch {
		case !l.Module.Main:
		case slices.Contains(l.Imports, "os/exec"):
			return l.obstacle("starts child processes, and a simulated machine runs one program", "os/exec")
		case l.callsSQL("Open"):
			return l.obstacle("opens a database"+noDatabase, "database/sql")
		}
	}
	return nil
}

// callsSQL reports whether the package's source text contains a call to the named database/sql function.
func (l *listedPackage) callsSQL(function string) bool {
	return slices.Contains(l.Imports, "database/sql") &&
		slices.ContainsFunc(slices.Concat(l.GoFiles, l.CgoFiles), func(name string) bool {
			source, _ := os.ReadFile(filepath.Join(l.Dir, name)) // the build reports an unreadable file
			return bytes.Contains(source, []byte("sql."+function+"("))
		})
}

// failedPackage matches the import path in an error from the compiler or the go command.
var failedPackage = regexp.MustCompile(`(?m)^# (\S+)|imports (\S+): `)

// failedIn returns the package that the output of a failed build names, or the root package if it names none.
func (g importGraph) failedIn(output string) *listedPackage {
	m := failedPackage.FindStringSubmatch(output)
	if m == nil {
		return g.root()
	}
	named := m[1] + m[2] // only one of the two groups matches
	if i := slices.IndexFunc(g, func(l *listedPackage) bool { return l.ImportPath == named }); i >= 0 {
		return g[i]
	}
	return g.root()
}

// cgoObstacle returns an obstacle if the failed package or one of its direct imports uses cgo, and nil otherwise.
func (g importGraph) cgoObstacle(failed *listedPackage) *Obstacle {
	for _, l := range g {
		near := l.ImportPath == failed.ImportPath || slices.Contains(failed.Imports, l.ImportPath)
		if near && !l.Standard && len(l.CgoFiles) > 0 {
			return l.obstacle(fmt.Sprintf("uses cgo (import \"C\" in %s), and the simulation runs only Go", l.CgoFiles[0]))
		}
	}
	return nil
}

// obstacle returns an Obstacle whose chain leads from the root to this package, and on to imported if given.
func (l *listedPackage) obstacle(why string, imported ...string) *Obstacle {
	o := &Obstacle{Chain: imported, Why: why}
	for ; l != nil; l = l.importer {
		o.Chain = slices.Insert(o.Chain, 0, l.ImportPath)
	}
	return o
}
