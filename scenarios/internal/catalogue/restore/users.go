package restore

import (
	"context"
	"errors"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/workload"
)

// Names of users. The name of "again" is given to another key after its user was deleted.
const (
	gone   = "gone"
	again  = "again"
	keeper = "keeper"
	room   = "desk"
)

// users are deleted between the backup and its restore.
type users struct{ gone, before, after, keeper workload.Identity }

func (u *users) add(ctx context.Context, r *engine.Run) error {
	for _, k := range []*workload.Identity{&u.gone, &u.before, &u.after, &u.keeper} {
		var err error
		if *k, err = workload.NewIdentity(); err != nil {
			return err
		}
	}
	return engine.ClusterFailed(errors.Join(
		addUser(ctx, r, gone, u.gone), addUser(ctx, r, again, u.before), addUser(ctx, r, keeper, u.keeper),
		r.Env.Control(ctx, "rooms.create", map[string]any{"name": room, "owner": gone, "subjects": []string{"desk.>"}},
			&struct{}{}),
		operator.LogIn(ctx, r, earlyLogin, u.gone, true)))
}

func addUser(ctx context.Context, r *engine.Run, name string, key workload.Identity) error {
	return r.Env.Control(ctx, "users.add", map[string]string{"name": name, "nkey": key.Public(), "role": "member"},
		&struct{}{})
}

// remove gives the room to another owner first: who owns a room cannot be deleted.
func (u *users) remove(ctx context.Context, r *engine.Run) error {
	return engine.ClusterFailed(errors.Join(
		r.Env.Control(ctx, "rooms.update", map[string]any{"name": room, "owner": keeper}, &struct{}{}),
		r.Env.Control(ctx, "users.delete", map[string]string{"name": gone}, &struct{}{}),
		r.Env.Control(ctx, "users.delete", map[string]string{"name": again}, &struct{}{}),
		addUser(ctx, r, again, u.after)))
}

func (u *users) logIn(ctx context.Context, r *engine.Run) error {
	var now struct {
		Owner string `json:"owner"`
	}
	if err := r.Env.Control(ctx, "rooms.show", map[string]string{"name": room}, &now); err != nil {
		return engine.ClusterFailed(err)
	}
	r.Measure(roomOwner, "", map[string]any{"is": now.Owner, "wanted": keeper})
	return errors.Join(operator.LogIn(ctx, r, deletedLogin, u.gone, false),
		operator.LogIn(ctx, r, formerLogin, u.before, false), operator.LogIn(ctx, r, newLogin, u.after, true))
}
