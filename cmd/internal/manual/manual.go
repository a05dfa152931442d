// Package manual reads the repository's pages, so that tests can compare the command lines in them
// with the programs. Its own tests check the links and the calls of make.
package manual

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Pages maps the path of each page to its Markdown.
type Pages map[string]string

// Read returns the pages at the top and in the folders of the source, but not what runs have written.
func Read(repo fs.FS) (Pages, error) {
	pages := Pages{}
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		top, _, _ := strings.Cut(name, "/")
		source := slices.Contains([]string{".", "cmd", "docker", "docs", "faults", "reports", "scenarios", "sut"}, top)
		if d.IsDir() && (!source || d.Name() == "testdata") {
			return fs.SkipDir
		}
		// Names in capitals: a release's notes or a summary that a tool left are no pages.
		if stem, ok := strings.CutSuffix(d.Name(), ".md"); !ok || stem != strings.ToUpper(stem) {
			return nil
		}
		b, err := fs.ReadFile(repo, name)
		pages[name] = string(b)
		return err
	})
	if err == nil && pages["README.md"] == "" {
		return nil, fmt.Errorf("read README.md: %w", fs.ErrNotExist)
	}
	return pages, err
}

var (
	block   = regexp.MustCompile("(?s)```(\\w*)(.*?)```")
	span    = regexp.MustCompile("`([^`]+)`")
	prompt  = regexp.MustCompile(`(?m)^ *\$ .*`)
	literal = regexp.MustCompile(`'[^'\n]*'|"[^"\n]*"`)
	comment = regexp.MustCompile(`(?m)(^| )#.*`)
	word    = regexp.MustCompile(`^[a-z][a-z-]*$`) // unlike a placeholder, such as COMMAND
)

// beforeProgram matches a command line up to the name of its program.
const beforeProgram = `(?m)(?:^|[|;&(]) *` +
	`(?:(?:\$|-|run:|\w+=\S*|sudo(?: -u \S+)?|ssh \S+|env|exec|time|do|then|go run) +)*(?:\S*/)?`

// shell returns the code of a page. It leaves out Go, and output: blocks marked "text", and the lines
// between prompts.
func shell(page string) string {
	var lines []string
	for _, m := range block.FindAllStringSubmatch(strings.ReplaceAll(page, "\\\n", " "), -1) {
		if typed := prompt.FindAllString(m[2], -1); typed != nil {
			lines = append(lines, typed...)
		} else if m[1] != "text" && m[1] != "go" {
			lines = append(lines, m[2])
		}
	}
	for _, m := range span.FindAllStringSubmatch(block.ReplaceAllString(page, ""), -1) {
		lines = append(lines, strings.ReplaceAll(m[1], "\n", " "))
	}
	return comment.ReplaceAllString(literal.ReplaceAllString(strings.Join(lines, "\n"), "TEXT"), "")
}

// calls gives check the arguments of each call of a program, and joins its errors.
func (p Pages) calls(program string, check func(args []string) error) error {
	call := regexp.MustCompile(beforeProgram + program + ` ([^|;&()\n]*)`)
	var errs []error
	for path, page := range p {
		for _, m := range call.FindAllStringSubmatch(shell(page), -1) {
			args := strings.FieldsFunc(m[1], func(r rune) bool { return strings.ContainsRune(" \t[]{}\\", r) })
			if err := check(args); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s %s: %w", path, program, strings.Join(args, " "), err))
			}
		}
	}
	return errors.Join(errs...)
}

var errUnknown = errors.New("unknown")

// CheckCommands reports each call of root with a command or a flag that does not exist.
func (p Pages) CheckCommands(root *cobra.Command) error {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	return p.calls(root.Name(), func(args []string) error {
		cmd, rest, err := root.Find(args)
		namesSubcommand := len(rest) > 0 && word.MatchString(rest[0]) && cmd.HasSubCommands()
		if namesSubcommand && (err != nil || cmd.ValidateArgs(rest[:1]) != nil) {
			return fmt.Errorf("%w command %s", errUnknown, rest[0])
		}
		cmd.InitDefaultHelpFlag() // also adds the inherited flags
		for _, arg := range rest {
			flag, _, _ := strings.Cut(arg, "=")
			long, isLong := strings.CutPrefix(flag, "--")
			isShort := len(flag) > 1 && flag[0] == '-' && word.MatchString(strings.ToLower(flag[1:]))
			if flag == "--" {
				break
			}
			if isLong && cmd.Flag(long) == nil || isShort && cmd.Flags().ShorthandLookup(flag[1:2]) == nil {
				return fmt.Errorf("%w flag %s", errUnknown, flag)
			}
		}
		return nil
	})
}
