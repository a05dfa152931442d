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

// An Obstacle is an import that keeps a package out of the simulation.
type Obstacle struct {
	Chain []string // import paths: each imports the next, and the last is the reason
	Why   string   // what the last one does: "uses cgo"
}

func (o *Obstacle) Error() string {
	text := o.Chain[len(o.Chain)-1] + " " + strings.ReplaceAll(o.Why, "\n", "\n    ")
	if len(o.Chain) > 1 {
		text += "\n  " + strings.Join(o.Chain, "\n    imports ")
	}
	return text
}

// databaseClients are the modules of common clients that do not register with database/sql.
var databaseClients = []string{
	"github.com/jackc/pgx", "github.com/jackc/pgconn", "github.com/go-pg/pg", "go.mongodb.org/mongo-driver/mongo",
	"go.mongodb.org/mongo-driver/v2/mongo", "github.com/redis/go-redis", "github.com/go-redis/redis",
	"github.com/gomodule/redigo", "github.com/redis/rueidis", "github.com/valkey-io/valkey-go", "github.com/gocql/gocql",
	"github.com/bradfitz/gomemcache", "github.com/elastic/go-elasticsearch", "go.etcd.io/etcd/client/v3",
	"github.com/aws/aws-sdk-go-v2/service/dynamodb",
}

// A listed is what 'go list' says about a package.
type listed struct {
	ImportPath, Name, Dir      string
	Standard, DepOnly          bool
	Imports, GoFiles, CgoFiles []string
	Module                     struct {
		Dir  string
		Main bool
	}

	importer *listed // on the shortest way from the root
}

// An importGraph is a package and all that it imports, the nearest first.
type importGraph []*listed

// listImports lists with cgo, so that the files which need it are named.
func (b *builder) listImports(ctx context.Context, p Package) (importGraph, error) {
	lister := *b
	lister.cgo = true
	out, err := lister.run(ctx, p.Dir, append([]string{"list", "-e", "-deps", fmt.Sprint("-test=", p.Test),
		"-json=ImportPath,Name,Dir,Standard,DepOnly,Imports,GoFiles,CgoFiles,Module"}, p.flags()...)...)
	if err != nil {
		return nil, err
	}
	var g importGraph
	unseen := map[string]*listed{}
	for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
		l := &listed{}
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
	return g.extended(unseen), nil
}

// extended adds the imports, breadth first. Those of the standard library and of natstest are known to
// work.
func (g importGraph) extended(unseen map[string]*listed) importGraph {
	for i := 0; i < len(g); i++ {
		if g[i].Standard || g[i].ImportPath == module+"/scenarios/natstest" {
			continue
		}
		for _, path := range g[i].Imports {
			if l := unseen[path]; l != nil {
				l.importer, g = g[i], append(g, l)
				delete(unseen, path)
			}
		}
	}
	return g
}

func (g importGraph) root() *listed { return g[0] }

// obstacle returns an import that builds, but cannot work on a simulated machine; nil for none. Many
// libraries import os/exec for a feature that few use, so only the user's own imports of it count.
func (g importGraph) obstacle() *Obstacle {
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

// callsSQL reports whether the package calls a function of database/sql.
func (l *listed) callsSQL(function string) bool {
	return slices.Contains(l.Imports, "database/sql") &&
		slices.ContainsFunc(slices.Concat(l.GoFiles, l.CgoFiles), func(name string) bool {
			source, _ := os.ReadFile(filepath.Join(l.Dir, name)) // the build reports it
			return bytes.Contains(source, []byte("sql."+function+"("))
		})
}

// failedPackage matches the package in an error of the compiler, or of the go command.
var failedPackage = regexp.MustCompile(`(?m)^# (\S+)|imports (\S+): `)

// namedIn returns the package that has failed a build, or else the root.
func (g importGraph) namedIn(output string) *listed {
	m := failedPackage.FindStringSubmatch(output)
	return g[max(0, slices.IndexFunc(g, func(l *listed) bool { return m != nil && l.ImportPath == m[1]+m[2] }))]
}

// cgoBelow returns the use of cgo by a package or one of its direct imports; nil for none.
func (g importGraph) cgoBelow(failed *listed) *Obstacle {
	for _, l := range g {
		near := l.ImportPath == failed.ImportPath || slices.Contains(failed.Imports, l.ImportPath)
		if near && !l.Standard && len(l.CgoFiles) > 0 {
			return l.obstacle(fmt.Sprintf("uses cgo (import \"C\" in %s), and the simulation runs only Go", l.CgoFiles[0]))
		}
	}
	return nil
}

// obstacle blames the package, or one of its imports.
func (l *listed) obstacle(why string, imported ...string) *Obstacle {
	o := &Obstacle{Chain: imported, Why: why}
	for ; l != nil; l = l.importer {
		o.Chain = slices.Insert(o.Chain, 0, l.ImportPath)
	}
	return o
}
