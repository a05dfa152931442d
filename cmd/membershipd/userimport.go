package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	// importTimeout is for all users. 100,000 users take about a minute.
	importTimeout = time.Hour
	// importEvery is the time between two progress lines.
	importEvery = 2 * time.Second
	// maxImportLine is longer than any valid line.
	maxImportLine = 1024
)

// importFlags holds the flags of "user import".
type importFlags struct {
	role             string
	keepGoing, check bool
}

// importResult is the --json output.
type importResult struct {
	control.Import
	Users    int             `json:"users"` // in the file
	Refusals []importRefusal `json:"refusals,omitempty"`
}

type importRefusal struct {
	Line  int            `json:"line"`
	Name  string         `json:"name"`
	Error *control.Error `json:"error"`
}

func newUserImport(t *target, getenv func(string) string) *cobra.Command {
	f := importFlags{}
	c := &cobra.Command{
		Use: "import FILE", Short: "Add many users from a file", Args: exactly(1),
		Long: `Add many users from a file, or from standard input if FILE is "-". Each line has a
name, a public nkey and a role, separated by spaces or in CSV format. A line without
a role uses --role. Empty lines, a header "name,nkey,role" and text after # are
skipped. The file may be UTF-8 or UTF-16, and up to 128 MiB in size. The whole file
is checked before anything is written.

Each user is added and audited as with "user add". Existing users are skipped, so you
can run the same command again to continue an interrupted import. The import stops at
the first refused user and prints the line number, unless --keep-going is given.`,
		Example: "  membershipd user import users.txt --role member --nkey-file admin.nk\n" +
			"  membershipd user list --json --nkey-file old.nk | jq -r '.[] | [.name, .nkey, .role] | join(\" \")' " +
			"| membershipd user import - --nkey-file new.nk",
		RunE: func(c *cobra.Command, args []string) error {
			lines, err := readImport(c.InOrStdin(), args[0], f.role)
			if err != nil {
				return err
			}
			if f.check {
				return t.print(c, importResult{Users: len(lines)},
					fmt.Sprintf("%s can be imported; nothing was written", english.Plural(len(lines), "user", "")))
			}
			refused := 0
			err = t.callFor(c, getenv, importTimeout, func(ctx context.Context, client *control.Client) error {
				refused, err = t.importUsers(ctx, c, client, lines, f)
				return err
			})
			if err == nil && refused > 0 {
				err = failed(fmt.Errorf("%d of %s refused", refused, english.Plural(len(lines), "user was", "users were")))
			}
			return err
		},
	}
	c.Flags().StringVar(&f.role, "role", "", "`role` for lines that do not name one")
	c.Flags().BoolVar(&f.keepGoing, "keep-going", false, "continue after a refused user; the exit code is 1 if "+
		"there was one")
	c.Flags().BoolVar(&f.check, "dry-run", false, "only check the file, without a cluster")
	return c
}

// importUsers returns how many users were refused, unless a refusal stops the import.
func (t *target) importUsers(ctx context.Context, c *cobra.Command, client *control.Client, lines []importLine,
	f importFlags) (refused int, err error) {
	res := importResult{Users: len(lines)}
	told := time.Now()
	o := control.ImportOptions{Progress: func(decided int) {
		if time.Since(told) >= importEvery {
			told = time.Now()
			_, _ = fmt.Fprintf(c.ErrOrStderr(), "%d of %d users\n", decided, len(lines)) // only the result counts
		}
	}}
	if f.keepGoing {
		o.Refused = func(i int, why *control.Error) {
			res.Refusals = append(res.Refusals, importRefusal{Line: lines[i].number, Name: lines[i].req.Name,
				Error: why})
			_, _ = fmt.Fprintf(c.ErrOrStderr(), "line %d, %s: %s\n", lines[i].number, lines[i].req.Name, why.Message)
		}
	}
	users := make([]control.UserAddRequest, len(lines))
	for i, l := range lines {
		users[i] = l.req
	}
	if res.Import, err = client.ImportAll(ctx, users, o); err != nil {
		return 0, stopped(err, res.Import, lines)
	}
	line := fmt.Sprintf("%d of %s, %d of them new", res.Decided-res.Refused,
		english.Plural(len(lines), "user exists", "users exist"), res.Added)
	if len(res.Applied) > 0 {
		line += ", applied on " + strings.Join(res.Applied, ", ")
	}
	if len(res.Pending) > 0 {
		line += "; not yet confirmed by " + strings.Join(res.Pending, ", ")
	}
	return res.Refused, t.print(c, res, line)
}

// stopped says where an import ended.
func stopped(err error, got control.Import, lines []importLine) error {
	var e *control.Error
	if !errors.As(err, &e) || got.Decided >= len(lines) {
		return err
	}
	l := lines[got.Decided]
	if e.Code == control.Unavailable || e.Code == control.Unknown {
		return fmt.Errorf("stopped at line %d of the file (%s; run the same command again to continue): %w",
			l.number, english.Plural(got.Decided, "user exists", "users exist"), err)
	}
	return fmt.Errorf("line %d, %s (the %s): %w", l.number, l.req.Name,
		english.Plural(got.Decided, "user before it exists", "users before it exist"), err)
}

// importLine is a user and its line number.
type importLine struct {
	number int
	req    control.UserAddRequest
}

// readImport reads and checks a whole file. "-" is standard input.
func readImport(in io.Reader, path, role string) ([]importLine, error) {
	text, err := readText(in, path, maxAccessFile)
	if err != nil {
		return nil, fmt.Errorf("read the users: %w", err)
	}
	lines, err := parseImport(string(text), role)
	if err != nil {
		return nil, fmt.Errorf("read the users: %w", err)
	}
	if len(lines) == 0 {
		return nil, errors.New("read the users: the file has none")
	}
	return lines, nil
}

// parseImport requires different names and keys. The cluster checks the rest.
func parseImport(text, role string) ([]importLine, error) {
	var all []importLine
	names, keys := map[string]int{}, map[string]int{}
	n := 0
	for line := range strings.Lines(text) {
		n++
		if line, _, _ = strings.Cut(line, "#"); len(line) > maxImportLine {
			return nil, fmt.Errorf("line %d: it is longer than the limit of %d bytes", n, maxImportLine)
		}
		words := strings.FieldsFunc(line, isSeparator)
		if len(words) == 0 || importHeader.MatchString(strings.Join(words, " ")) {
			continue
		}
		req, err := parseImportLine(words, role)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if at := names[access.Skeleton(req.Name)]; at > 0 {
			return nil, fmt.Errorf("line %d: the name %q is too similar to the name on line %d", n, req.Name, at)
		}
		if at := keys[req.Key]; at > 0 {
			return nil, fmt.Errorf("line %d: the key of %q is also used on line %d", n, req.Name, at)
		}
		names[access.Skeleton(req.Name)], keys[req.Key] = n, n
		all = append(all, importLine{number: n, req: req})
	}
	return all, nil
}

// importHeader matches the titles of the columns in a spreadsheet.
var importHeader = regexp.MustCompile(`(?i)^(name|user) n?key( role)?$`)

// isSeparator also takes those of CSV. No name, key or role contains one.
func isSeparator(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",;\"\ufeff", r) }

func parseImportLine(words []string, role string) (control.UserAddRequest, error) {
	if len(words) < 2 || len(words) > 3 {
		return control.UserAddRequest{},
			fmt.Errorf("%s: want a name, a public nkey, and a role", english.Plural(len(words), "field", ""))
	}
	req := control.UserAddRequest{Name: words[0], Key: words[1], Role: role}
	if len(words) == 3 {
		req.Role = words[2]
	}
	if req.Role == "" {
		return req, errors.New("no role: add one to the line, or pass --role")
	}
	for _, err := range []error{access.CheckName("user", req.Name), access.CheckKey(req.Key),
		access.CheckName("role", req.Role)} {
		if err != nil {
			return req, err
		}
	}
	return req, nil
}
