package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/control"
)

func newUserBind(t *target, getenv func(string) string) *cobra.Command {
	req := control.UserBindRequest{Replace: true}
	c := &cobra.Command{
		Use: "bind NAME --issuer URL --sub SUB", Short: "Bind a user to one single sign-on account",
		Args: exactly(1),
		Long: `Bind a user to one single sign-on account. Tokens with another issuer or "sub" are refused, even
with the same email address, and their connections are closed.

A user's first login binds the user automatically. Use this command before that login, or when the
person has a new account. A node logs the issuer and the "sub" of each token that it refuses.
To let the next login choose the account instead, use "user unbind".`,
		Example: "  membershipd user bind alice --issuer https://login.example.com --sub 248289 --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			req.Name = args[0]
			if err := req.SSO.Check(); err != nil {
				return fmt.Errorf("--issuer and --sub: %w", err)
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.BindUser(ctx, req)
				if err != nil {
					return err
				}
				return t.printChange(c, ch, fmt.Sprintf("user %s is bound to %s", req.Name, req.SSO))
			})
		},
	}
	c.Flags().StringVar(&req.SSO.Issuer, "issuer", "", "`URL` of the issuer, exactly as in \"serve --oidc-issuer\"")
	c.Flags().StringVar(&req.SSO.Subject, "sub", "", "`value` of the \"sub\" claim in the person's tokens")
	return c
}

func newUserUnbind(t *target, getenv func(string) string) *cobra.Command {
	var issuer string
	c := &cobra.Command{
		Use: "unbind {NAME | --issuer URL}", Short: "Unbind a user, so that the next single sign-on login binds the " +
			"user again",
		Args: cobra.MaximumNArgs(1),
		Long: `Unbind a user, so that the next single sign-on login binds the user again. The
user is bound to the first valid token that has the user's email address. To choose
the account yourself, use "user bind" instead.

To change the issuer, first configure the new issuer on all nodes. Then pass the old
issuer in --issuer, which unbinds every user who is bound to it.`,
		Example: "  membershipd user unbind alice --nkey-file admin.nk\n" +
			"  membershipd user unbind --issuer https://old.example.com --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case (len(args) == 0) == (issuer == ""):
				return errors.New("give either a user's name or --issuer")
			case issuer != "":
				return t.callFor(c, getenv, importTimeout, func(ctx context.Context, client *control.Client) error {
					return t.printChanges(c, false, func(done func(string)) error {
						return unbindIssuer(ctx, client, issuer, done)
					})
				})
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				ch, err := client.UnbindUser(ctx, args[0])
				if err != nil {
					return err
				}
				return t.printChange(c, ch, "user "+args[0]+" is unbound")
			})
		},
	}
	c.Flags().StringVar(&issuer, "issuer", "", "unbind all users who are bound to the issuer with this `URL`")
	return c
}

func unbindIssuer(ctx context.Context, client *control.Client, issuer string, done func(string)) error {
	users, err := client.Users(ctx)
	if err != nil {
		return err
	}
	found := false
	for _, u := range users {
		if u.SSO.Issuer != issuer {
			continue
		}
		if _, err := client.UnbindUser(ctx, u.Name); err != nil {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
		found = true
		done(fmt.Sprintf("~ user %s: no longer bound to %s", u.Name, u.SSO))
	}
	if !found {
		return control.Errorf(control.NotFound, "no user is bound to %s; \"user show\" prints a user's issuer", issuer)
	}
	return nil
}
