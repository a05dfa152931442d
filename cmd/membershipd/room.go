package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/control"
)

func newRoom(getenv func(string) string) *cobra.Command {
	t := &target{}
	return newGroup("room", "Share subjects among users",
		`A room shares subjects among users, regardless of their roles. Members can publish and subscribe,
observers can only subscribe, and owners can also grant and revoke access. Only administrators can
create rooms.`, t,
		newRoomCreate(t, getenv), newRoomEdit(t, getenv), newRoomTransfer(t, getenv), newRoomDelete(t, getenv),
		newRoomList(t, getenv), newRoomShow(t, getenv), newRoomGrant(t, getenv), newRoomRevoke(t, getenv))
}

func newRoomCreate(t *target, getenv func(string) string) *cobra.Command {
	var req control.RoomCreateRequest
	c := &cobra.Command{
		Use: "create NAME --owner USER --subject SUBJECT", Short: "Create a room", Args: exactly(1),
		Long: "Create a room. Rerunning the command succeeds and changes nothing. The same name with another " +
			"owner or other subjects is refused.",
		Example: "  membershipd room create desk --owner alice --subject 'desk.>' --description 'the trading desk' " +
			"--nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			req.Name = args[0]
			if req.Owner == "" || len(req.Subjects) == 0 {
				return fmt.Errorf("--owner and --subject are required")
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.CreateRoom(ctx, req)
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "room "+req.Name+" is created")
			})
		},
	}
	c.Flags().StringVar(&req.Owner, "owner", "", "`user` who owns the room")
	c.Flags().StringSliceVar(&req.Subjects, "subject", nil,
		"`subjects` that the members share; a subject cannot begin with a wildcard")
	c.Flags().StringVar(&req.Description, "description", "", "`text` that describes the room")
	return c
}

func newRoomEdit(t *target, getenv func(string) string) *cobra.Command {
	var req control.RoomUpdateRequest
	var description string
	c := &cobra.Command{
		Use: "edit NAME", Short: "Change the subjects or the description of a room", Args: exactly(1),
		Long: "Change the subjects or the description of a room. Its members get the new subjects at once, and lose " +
			"access to subjects that are no longer listed.",
		Example: "  membershipd room edit desk --subject 'desk.>','prices.>' --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			req.Name = args[0]
			if c.Flags().Changed("description") {
				req.Description = &description
			}
			if len(req.Subjects) == 0 && req.Description == nil {
				return fmt.Errorf("--subject or --description is required")
			}
			return t.updateRoom(c, getenv, req, "room "+req.Name+" is changed")
		},
	}
	c.Flags().StringSliceVar(&req.Subjects, "subject", nil,
		"`subjects` that the members share; replaces the current list")
	c.Flags().StringVar(&description, "description", "", "`text` that describes the room")
	return c
}

func newRoomTransfer(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "transfer NAME USER", Short: "Transfer a room to another owner; the former owner leaves it", Args: exactly(2),
		Long: "Transfer a room to another owner. The former owner leaves the room, unless \"room grant\" has also given " +
			"that user a level in it.",
		Example: "  membershipd room transfer desk bob --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.updateRoom(c, getenv, control.RoomUpdateRequest{Name: args[0], Owner: args[1]},
				fmt.Sprintf("room %s belongs to %s", args[0], args[1]))
		},
	}
}

func (t *target) updateRoom(c *cobra.Command, getenv func(string) string, req control.RoomUpdateRequest,
	done string) error {
	return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
		ch, err := client.UpdateRoom(ctx, req)
		if err != nil {
			return err
		}
		return t.printChange(c, ch, done)
	})
}

func newRoomDelete(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a room and its memberships", Args: exactly(1),
		Example: "  membershipd room delete desk --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.DeleteRoom(ctx, args[0])
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "room "+args[0]+" is deleted")
			})
		},
	}
}

func newRoomList(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List all rooms", Args: cobra.NoArgs,
		Example: "  membershipd room list --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.callFor(c, getenv, listTimeout, func(ctx context.Context, client *control.Client) error {
				rooms, err := client.Rooms(ctx)
				if err != nil {
					return err
				}
				var rows []string
				for _, r := range rooms {
					rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s", r.Name, r.Owner, strings.Join(r.Subjects, " "),
						r.Description))
				}
				return t.printTable(c, notNil(rooms), "NAME\tOWNER\tSUBJECTS\tDESCRIPTION", rows)
			})
		},
	}
}

func newRoomShow(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a room and its members", Args: exactly(1),
		Example: "  membershipd room show desk --nkey-file alice.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				r, err := client.Room(ctx, args[0])
				if err != nil {
					return err
				}
				rows := []string{
					"name\t" + r.Name, "owner\t" + r.Owner, "subjects\t" + strings.Join(r.Subjects, " "),
					"description\t" + r.Description,
					"created\t" + r.Created.Format(time.DateTime), fmt.Sprintf("revision\t%d", r.Revision),
				}
				return t.printTable(c, r, "", append(rows, levels("member", r.Members)...))
			})
		},
	}
}

func newRoomGrant(t *target, getenv func(string) string) *cobra.Command {
	var level string
	c := &cobra.Command{
		Use: "grant ROOM USER --level LEVEL", Short: "Add a user to a room, or change the user's level", Args: exactly(2),
		Example: "  membershipd room grant desk bob --level observer --nkey-file alice.nk",
		RunE: func(c *cobra.Command, args []string) error {
			if level == "" {
				return fmt.Errorf("--level is required: member, observer or owner")
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.Grant(ctx, args[0], args[1], level)
				if err != nil {
					return err
				}
				return t.printChange(c, ch, fmt.Sprintf("user %s has the level %s in room %s", args[1], level, args[0]))
			})
		},
	}
	c.Flags().StringVar(&level, "level", "", "access `level`: member, observer or owner")
	return c
}

func newRoomRevoke(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ROOM USER", Short: "Remove a user from a room", Args: exactly(2),
		Example: "  membershipd room revoke desk bob --nkey-file alice.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.Revoke(ctx, args[0], args[1])
				if err != nil {
					return err
				}
				return t.printChange(c, ch, fmt.Sprintf("user %s is not in room %s", args[1], args[0]))
			})
		},
	}
}
