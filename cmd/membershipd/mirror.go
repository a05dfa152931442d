package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/mirror"
)

func newMirror(getenv func(string) string) *cobra.Command {
	t := &target{}
	return newGroup("mirror", "Mirror streams to a cluster at another site",
		`Mirror streams to a cluster at a second site. The mirrors follow within milliseconds. If the first
site is lost, promote the mirrors to take its place.

The nodes of the second site connect to the first site: see --leafnode-listen and
--leafnode-remotes of "membershipd serve".`, t,
		newMirrorAdd(t, getenv), newMirrorList(t, getenv), newMirrorPromote(t, getenv))
}

func newMirrorAdd(t *target, getenv func(string) string) *cobra.Command {
	var to target
	var replicas int
	c := &cobra.Command{
		Use: "add STREAM SITE", Short: "Mirror a stream at another site", Args: exactly(2),
		Long: `Mirror a stream at another site. SITE is the name of the user with the role "site" by which the
second site connects to this one. --to-server is where the mirror is created.

Without --to-server, the command prints the configuration of the mirror. Create it at the second
site with "nats stream add --config FILE". That can also be a plain nats-server from 2.14 on, with

  leafnodes { remotes: [{url: "nats-leaf://n1.example.com:7422", account: APP, nkey: SEED,
                         tls: {ca_file: "client-trust.crt"}}] }`,
		Example: "  membershipd mirror add ORDERS east --nkey-file admin.nk \\\n" +
			"    --to-server tls://e1.example.com:4222 --to-nkey-file east/admin.nk --to-ca east/client-trust.crt",
		RunE: func(c *cobra.Command, args []string) error {
			stream, site := args[0], args[1]
			if len(to.servers) > 0 && to.keyFile == "" {
				return fmt.Errorf("--to-nkey-file is required: the key of an administrator of the second site")
			}
			return t.callFor(c, getenv, listTimeout, func(ctx context.Context, client *control.Client) error {
				if len(to.servers) == 0 {
					config, err := prepareMirror(ctx, client, stream, site, replicas)
					if err != nil {
						return err
					}
					return printJSON(c.OutOrStdout(), config)
				}
				other, err := to.dial(ctx) // before anything is changed
				if err != nil {
					return fmt.Errorf("reach the second site: %w", err)
				}
				defer other.Close()
				config, err := prepareMirror(ctx, client, stream, site, replicas)
				if err != nil {
					return err
				}
				js, err := jetstream.New(other.Conn())
				if err != nil {
					return err
				}
				if _, err := js.CreateStream(ctx, config); err != nil {
					return fmt.Errorf("create the mirror at the second site: %w", err)
				}
				return t.print(c, config, fmt.Sprintf("%s is mirrored at %s", stream, site))
			})
		},
	}
	c.Flags().StringSliceVar(&to.servers, "to-server", nil, "`URL`s of nodes of the second site")
	c.Flags().StringVar(&to.keyFile, "to-nkey-file", "",
		"`file` with the nkey seed of an administrator of the second site")
	c.Flags().StringVar(&to.ca, "to-ca", "", "`file` with the CA certificates of the second site")
	c.Flags().IntVar(&replicas, "replicas", 0,
		"`number` of replicas at the second site (default: as many as the stream has)")
	return c
}

// prepareMirror lets the site receive the stream, and returns the configuration of the mirror.
// replicas is 0 for those of the stream.
func prepareMirror(ctx context.Context, first *control.Client, stream, site string,
	replicas int) (jetstream.StreamConfig, error) {
	js, err := jetstream.New(first.Conn())
	if err != nil {
		return jetstream.StreamConfig{}, err
	}
	config, err := mirror.Prepare(ctx, js, first.Conn().ConnectedClusterName(), stream, site)
	config.Replicas = cmp.Or(replicas, config.Replicas)
	return config, err
}

func newMirrorList(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the mirrors, and how far they are behind", Args: cobra.NoArgs,
		Long: `List the mirrors of this cluster's streams, or the mirrors that this cluster has. BEHIND counts the
messages that the first site has not sent yet.`,
		Example: "  membershipd mirror list --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.callFor(c, getenv, listTimeout, func(ctx context.Context, client *control.Client) error {
				js, err := jetstream.New(client.Conn())
				if err != nil {
					return err
				}
				all, err := mirror.List(ctx, js)
				if err != nil {
					return err
				}
				var rows []string
				for _, m := range all {
					site, state := "here", "connected"
					if m.Site != "" {
						site = "at " + m.Site
					}
					if !m.Connected {
						state = strings.TrimSpace("NOT CONNECTED " + m.LastTime)
					}
					rows = append(rows, fmt.Sprintf("%s\t%s\t%d\t%s", m.Stream, site, m.Behind, state))
				}
				return t.printTable(c, all, "STREAM\tMIRROR\tBEHIND\tSTATE", rows)
			})
		},
	}
}

// promoteResult is the --json output of "mirror promote".
type promoteResult struct {
	*jetstream.StreamInfo
	DroppedSources []string `json:"dropped_sources,omitempty"`
}

func newMirrorPromote(t *target, getenv func(string) string) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "promote STREAM", Short: "Promote a mirror to a writable stream after the first site is lost",
		Args: exactly(1),
		Long: `Promote a mirror to a writable stream after the first site is lost. Clients can then publish to it.
It does not follow the first site any more, not even if that comes back.

The command refuses if the mirror still hears from the first site, because both sites would then accept
messages. Finding that out takes up to five seconds. It also refuses if the mirror knows that it lacks
messages. --force skips both checks.

The promoted stream has no sources, because they name streams of the first site. It still has the
messages that were deleted or purged at the first site after the mirror had received them.`,
		Example: "  membershipd mirror promote ORDERS --nkey-file east/admin.nk --server tls://e1.example.com:4222",
		RunE: func(c *cobra.Command, args []string) error {
			return t.callFor(c, getenv, listTimeout, func(ctx context.Context, client *control.Client) error {
				js, err := jetstream.New(client.Conn())
				if err != nil {
					return err
				}
				result, err := promote(ctx, js, args[0], force)
				if err != nil {
					return err
				}
				if len(result.DroppedSources) > 0 {
					c.PrintErrf("warning: %s no longer has the sources %s; add them with \"nats stream edit\"\n", args[0],
						strings.Join(result.DroppedSources, ", "))
				}
				last := result.State.LastTime.UTC().Format("2006-01-02T15:04:05.000Z")
				return t.print(c, result,
					fmt.Sprintf("%s now accepts messages on %s. Its last message is sequence %d, from %s.", args[0],
						strings.Join(result.Config.Subjects, ", "), result.State.LastSeq, last))
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "promote even if the first site is connected or the mirror is behind")
	return c
}

func promote(ctx context.Context, js jetstream.JetStream, stream string, force bool) (promoteResult, error) {
	if !force {
		err := mirror.CheckOriginLost(ctx, js, stream)
		switch {
		case errors.Is(err, mirror.ErrConnected):
			return promoteResult{}, fmt.Errorf("%w, so both sites would accept messages; stop the first site, or stop "+
				"its publishers, wait until \"mirror list\" shows 0 there, and use --force", err)
		case errors.Is(err, mirror.ErrBehind):
			return promoteResult{}, fmt.Errorf("%w; let it catch up if the first site can come back, or give up those "+
				"messages with --force", err)
		case err != nil:
			return promoteResult{}, err
		}
	}
	sources, err := mirror.OriginSources(ctx, js, stream)
	if err != nil {
		return promoteResult{}, err
	}
	info, err := mirror.Promote(ctx, js, stream)
	return promoteResult{info, sources}, err
}
