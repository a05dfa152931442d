package discover

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file suggests the experiment's 'verify' key, a command that lists the work which has reached the application's
// database. The command must run in the service that holds the data. An image name does not identify that service,
// because setup jobs, backup jobs and replicas use the database's image too, and tools have similar names.

// queries pairs database image patterns with a command template that prints one ID per line.
var queries = []struct{ image, command string }{
	{"postgres|postgis|timescale|pgvector", `psql -U ${POSTGRES_USER:-postgres} $POSTGRES_DB -Atc "select id from TABLE"`},
	{"mysql", `MYSQL_PWD=$MYSQL_ROOT_PASSWORD mysql $MYSQL_DATABASE -Ne "select id from TABLE"`},
	{"mongo", `mongosh DATABASE --quiet --eval "db.COLLECTION.find().forEach(d => print(d.id))"`},
	{"redis", `redis-cli --scan`},
}

var (
	// databaseTool matches images that are named after a database but do not run one.
	databaseTool = regexp.MustCompile(`exporter|express|commander|insight|admin|backup|postgrest|bouncer|sentinel`)
	// databaseClient matches a call of a database's command-line client.
	databaseClient = regexp.MustCompile(
		`(^|[\s/;&|(])(psql|pg_dump\w*|pg_restore|pg_isready|create(db|user)|mysql(dump|admin)?|` +
			`mongo(sh|dump|restore|import)?|redis-(cli|sentinel))($|[\s;])`)
	// databaseServer matches a call of a database server, or of an image's script that starts the server.
	databaseServer = regexp.MustCompile(
		`(^|[/;&|\n]|exec |sh -c )\s*(postgres|mysqld|mongod|redis(-stack)?-server|docker-entrypoint\.sh)($|[\s;])`)
)

// suggestVerifyKey suggests 'verify' for the service that most likely holds the application's data.
func (p *project) suggestVerifyKey() string {
	const draft = "\n# 'verify' is a command that prints the IDs that the application has stored, one per line.\n" +
		"# The test passes only if the ID of each successful request appears exactly once.\n# verify: "
	for _, q := range queries {
		kind := regexp.MustCompile(q.image)
		databases := slices.DeleteFunc(slices.Clone(p.otherServices), func(s service) bool {
			isTool := databaseTool.MatchString(path.Base(s.image))
			return !kind.MatchString(s.image) || isTool || s.isClient() || p.isDatabaseJob(s)
		})
		if len(databases) > 0 {
			best := slices.MaxFunc(databases, func(a, b service) int {
				return p.databaseRank(a, databases) - p.databaseRank(b, databases)
			})
			return fmt.Sprintf(draft+"{in: %q, run: '%s'}", best.name, q.command)
		}
	}
	return draft + "{run: ./list-ids.sh}"
}

// ownCommand returns the command that the Compose file gives the service, or else the settings in its Dockerfile. It
// omits the base image's entrypoint, which is the same for the database and for its jobs.
func (s service) ownCommand() string {
	if command := slices.Concat(s.spec.Entrypoint, s.spec.Command); len(command) > 0 {
		return strings.Join(command, " ")
	}
	return strings.Join(slices.DeleteFunc(slices.Clone(s.fromImage.hints.settings), func(word string) bool {
		return strings.Contains(word, "=") // a variable
	}), " ")
}

// isDatabaseJob reports whether s uses a database's image for something other than the database server: another
// service waits for s to exit, or s runs a client.
func (p *project) isDatabaseJob(s service) bool {
	command := s.ownCommand()
	if databaseClient.MatchString(command) && !databaseServer.MatchString(command) {
		return true
	}
	return slices.ContainsFunc(p.otherServices, func(other service) bool {
		return other.spec.DependsOn[s.name].Condition == types.ServiceConditionCompletedSuccessfully
	})
}

// databaseRank scores how likely s, one of databases, is to hold the application's data. In descending weight, it
// counts that s needs no other database, as a job or a replica would; that the application uses s; and that s runs the
// image's usual command.
func (p *project) databaseRank(s service, databases []service) (rank int) {
	needsOther := slices.ContainsFunc(databases, func(other service) bool {
		_, dependsOn := s.spec.DependsOn[other.name]
		return dependsOn
	})
	if !needsOther {
		rank += 4
	}
	if slices.ContainsFunc(p.applications(), func(client service) bool { return client.dependsOn(s) }) {
		rank += 2
	}
	command := s.ownCommand()
	if command == "" || strings.HasPrefix(command, "-") || databaseServer.MatchString(command) {
		rank++
	}
	return rank
}
