// Package manual reads the repository's Markdown documentation, so that tests can check that the commands and
// flags in it exist. The package's own tests check the links and the make invocations.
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

// Read returns the Markdown pages in the repository root and in the source directories. It skips testdata and
// other top-level directories, which may hold the output of runs.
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
		// Outside docs, pages have upper-case names. This excludes generated release notes and summaries.
		stem, isMarkdown := strings.CutSuffix(d.Name(), ".md")
		if !isMarkdown || top != "docs" && stem != strings.ToUpper(stem) {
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
	block   = regexp.MustCompile("(?s)```(\\w*)(.*?)```") // a fenced code block: its language and its content
	span    = regexp.MustCompile("`([^`]+)`")             // inline code
	prompt  = regexp.MustCompile(`(?m)^ *\$ .*`)
	literal = regexp.MustCompile(`'[^'\n]*'|"[^"\n]*"`)
	comment = regexp.MustCompile(`(?m)(^| )#.*`)
	word    = regexp.MustCompile(`^[a-z][a-z-]*$`) // unlike a placeholder, such as COMMAND
)

// beforeProgram matches a command line up to the name of its program: the start of a line or a shell operator, then
// any prefixes such as a prompt, a CI step's "- run:", VAR=value or sudo, and then the program's directory.
const beforeProgram = `(?m)(?:^|[|;&(]) *` +
	`(?:(?:\$|-|run:|\w+=\S*|sudo(?: -u \S+)?|ssh \S+|env|exec|time|do|then|go run) +)*(?:\S*/)?`

// shellCode returns the shell code in a page's code blocks and inline code. It omits blocks marked "go" or "text",
// and keeps only the prompt lines of a block that has prompts. Quoted strings become TEXT and comments are
// removed, so that their content is not mistaken for commands or flags.
func shellCode(page string) string {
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

// checkCalls calls check with the arguments of each invocation of program in the pages, and joins the errors.
func (p Pages) checkCalls(program string, check func(args []string) error) error {
	call := regexp.MustCompile(beforeProgram + program + ` ([^|;&()\n]*)`)
	var errs []error
	for path, page := range p {
		for _, m := range call.FindAllStringSubmatch(shellCode(page), -1) {
			// Brackets and braces are the notation of a synopsis, as in 'chaos run [--full]'.
			args := strings.FieldsFunc(m[1], func(r rune) bool { return strings.ContainsRune(" \t[]{}\\", r) })
			if err := check(args); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s %s: %w", path, program, strings.Join(args, " "), err))
			}
		}
	}
	return errors.Join(errs...)
}

var errUnknown = errors.New("unknown")

// CheckCommands returns an error for each invocation of root in the pages that uses an unknown subcommand or flag.
func (p Pages) CheckCommands(root *cobra.Command) error {
	// Cobra adds these only when a command is executed.
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	return p.checkCalls(root.Name(), func(args []string) error {
		cmd, rest, err := root.Find(args)
		namesSubcommand := len(rest) > 0 && word.MatchString(rest[0]) && cmd.HasSubCommands()
		// The word is no subcommand, or Find would have consumed it. It is still valid as an argument that cmd
		// accepts.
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
			unknownLong := isLong && cmd.Flag(long) == nil
			unknownShort := isShort && cmd.Flags().ShorthandLookup(flag[1:2]) == nil
			if unknownLong || unknownShort {
				return fmt.Errorf("%w flag %s", errUnknown, flag)
			}
		}
		return nil
	})
}
