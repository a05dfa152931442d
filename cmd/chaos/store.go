package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sort"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/store"
)

// The most damaged places, differences and digits that the text shows. --json has all.
const (
	shownDamage      = 10
	shownDifferences = 20
	shownDigest      = 12
)

func storeCmd() *cobra.Command {
	var asJSON bool
	var keyFile, prevKeyFile string
	cmd := &cobra.Command{
		Use:   "store DIR...",
		Short: "Check the JetStream files of stopped nodes for damage and differences",
		Long: `store reads the JetStream files of a stopped node, and never writes to them. For each stream, it shows
what the server would find if it started now, and which parts are damaged. Given two or more
directories, it also compares their replicas of each stream, and lists the sequences that differ.

DIR is a node's data directory: --data-dir for membershipd, or store_dir for nats-server. Message ages
are computed at the same moment for all directories, so expiry does not cause false differences.

Stop the nodes with SIGTERM. The files of a killed node can still hold deleted messages, which the
node removes only when it replays its Raft log at the next start.

For an encrypted store, pass --key-file, a file with the value of jetstream.key. The cipher is detected
automatically. Every directory must be encrypted with that key or with the key in --prev-key-file.

Exit codes: 0 no damage and no differences, 1 damage or differences, 2 a directory has no store or
needs another key, 3 a stream could not be read.`,
		Example: `  chaos store /var/lib/unibus
  chaos store --json n1/data n2/data n3/data
  chaos store --key-file <(printenv JS_KEY) /var/lib/nats`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, dirs []string) error {
			keys, err := storeKeys(keyFile, prevKeyFile, dirs)
			if err != nil {
				return err
			}
			r, err := keys.ReadFolders(cmd.Context(), dirs)
			if err != nil {
				return err
			}
			if err := printStores(cmd.OutOrStdout(), r, asJSON); err != nil {
				return fmt.Errorf("print: %w", err)
			}
			return storeVerdict(r)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, without shortening long lists")
	cmd.Flags().StringVar(&keyFile, "key-file", "", "`file` with the encryption key of the stores")
	cmd.Flags().StringVar(&prevKeyFile, "prev-key-file", "", "`file` with a second key, such as jetstream.prev_key")
	return cmd
}

// storeKeys reads the keys. It refuses incomplete ones, with which whole files would seem damaged.
func storeKeys(keyFile, prevKeyFile string, dirs []string) (k store.Keys, err error) {
	if keyFile == "" {
		if prevKeyFile != "" {
			err = errors.New("--prev-key-file needs --key-file")
		}
		return k, err
	}
	if k.Key, err = readStoreKey(keyFile); err == nil && prevKeyFile != "" {
		k.Previous, err = readStoreKey(prevKeyFile)
	}
	for _, dir := range dirs {
		if err == nil {
			err = k.Check(dir)
		}
	}
	return k, err
}

func readStoreKey(path string) (string, error) {
	const maxKey = 1 << 16
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("read the key: %w", err)
	}
	defer func() { _ = f.Close() }() // opened for reading
	b, err := io.ReadAll(io.LimitReader(f, maxKey+1))
	key := strings.TrimRight(string(b), "\r\n")
	if err == nil && (key == "" || len(b) > maxKey) {
		err = fmt.Errorf("%s must have a key of 1 to %d bytes", path, maxKey)
	}
	return key, err
}

// storeVerdict is nil if nothing is wrong. A difference weighs more than a stream that could not be
// read.
func storeVerdict(r *store.FolderReport) error {
	corrupt, unread, hint := 0, 0, ""
	for _, c := range r.Copies {
		corrupt += c.Corrupt
		if c.Err != "" {
			unread++
		}
		if strings.HasSuffix(c.Err, store.ErrEncrypted.Error()) {
			hint = "; an encrypted store needs --key-file"
		}
	}
	switch {
	case corrupt > 0 || len(r.Differences) > 0:
		return reports.StatusFail.Errorf("%s, %s", english.Plural(corrupt, "damaged part", ""),
			english.Plural(len(r.Differences), "stream differs", "streams differ"))
	case unread > 0:
		return reports.StatusInconclusive.Errorf("%s could not be read%s", english.Plural(unread, "replica", ""), hint)
	case len(r.Copies) == 0:
		return reports.StatusInconclusive.Errorf("there are no streams")
	}
	return nil
}

func printStores(w io.Writer, r *store.FolderReport, asJSON bool) error {
	if asJSON {
		return printJSON(w, r)
	}
	var b strings.Builder
	printCopies(&b, r)
	printDamage(&b, r)
	for _, d := range r.Differences {
		printDifference(&b, d)
	}
	if r.Compared > 0 && len(r.Differences) == 0 {
		fmt.Fprintf(&b, "%s compared: the replicas are identical\n", english.Plural(r.Compared, "stream", ""))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func printCopies(b *strings.Builder, r *store.FolderReport) {
	t := tabwriter.NewWriter(b, 0, 4, 2, ' ', 0)
	_, _ = fmt.Fprintln(t, "STREAM\tDIR\tR\tFIRST\tLAST\tMSGS\tBYTES\tDELETED\tDAMAGED\tDIGEST") // a builder never fails
	copies := append([]store.FolderCopy(nil), r.Copies...)
	sort.SliceStable(copies, func(i, j int) bool { return copies[i].Target < copies[j].Target })
	for _, c := range copies {
		if c.Err != "" {
			_, _ = fmt.Fprintf(t, "%s\t%s\t%d\tnot read: %s\n", c.Target, c.Dir, c.Replicas, c.Err)
			continue
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", c.Target, c.Dir, c.Replicas, c.First, c.Last,
			c.Msgs, c.Bytes,
			c.Deleted, c.Corrupt, c.Digest[:shownDigest])
	}
	_ = t.Flush() // a builder never fails
}

func printDamage(b *strings.Builder, r *store.FolderReport) {
	for _, c := range r.Copies {
		for i, d := range c.Damage {
			if i == shownDamage {
				fmt.Fprintf(b, "%s in %s: %s\n", c.Target, c.Dir, english.Plural(len(c.Damage)-i, "more damaged part", ""))
				break
			}
			note := ""
			if d.Crash {
				note = " (a crash can cause this)"
			}
			fmt.Fprintf(b, "%s in %s: %s: block %d offset %d, %d bytes, near sequence %d: %s%s\n",
				c.Target, c.Dir, d.Kind, d.Block, d.Offset, d.Length, d.Seq, d.Why, note)
		}
	}
}

func printDifference(b *strings.Builder, d store.FolderDifference) {
	for _, dir := range d.Without {
		fmt.Fprintf(b, "%s: %s has no replica\n", d.Target, dir)
	}
	if d.Sequences > 0 {
		fmt.Fprintf(b, "%s: %s\n", d.Target, english.Plural(int(d.Sequences), "sequence differs", "sequences differ"))
	}
	for i, x := range d.Differences {
		if i == shownDifferences {
			fmt.Fprintf(b, "  and %s\n", english.Plural(len(d.Differences)-i, "more range", ""))
			return
		}
		where := fmt.Sprintf("%d", x.First)
		if x.Last != x.First {
			where = fmt.Sprintf("%d..%d", x.First, x.Last)
		}
		var lack []string
		for _, n := range x.Lack {
			lack = append(lack, d.Dirs[n])
		}
		switch {
		case len(lack) > 0 && x.Vary:
			fmt.Fprintf(b, "  %s: missing in %s, and different in the others\n", where, strings.Join(lack, ", "))
		case len(lack) > 0:
			fmt.Fprintf(b, "  %s: missing in %s\n", where, strings.Join(lack, ", "))
		default:
			fmt.Fprintf(b, "  %s: the messages differ\n", where)
		}
	}
}
