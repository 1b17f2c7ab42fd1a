package searchcmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
)

// These subcommands of holdfast groups change a group, which is the stored messages that failed for the same reason.
// They add notes to it, or correct how the store has grouped its messages.

func newGroupSet(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:     "set GROUP",
		Short:   "Give a group an owner, a note or a link, resolve it or mute it; its messages stay as they are",
		Example: "  holdfast groups set 5b0c --owner payments --link SHOP-812\n  holdfast groups set 5b0c --resolved",
		Args:    storesession.ExactArgs(1),
	}
	cmdutil.AddWhy(cmd, &why)
	flags := cmd.Flags()
	owner := flags.String("owner", "", "`WHO` takes care of it; '' removes the owner")
	note := flags.String("note", "", "a `TEXT` for the next person")
	link := flags.String("link", "", "its `TICKET`")
	resolved := flags.Bool("resolved", false, "mark it BACK if it happens again; --resolved=false reopens it")
	mute := flags.Duration("mute", 0, "list it last and send no notifications for this `TIME`, such as 48h; 0 ends that. Alerts still count it")
	team := flags.String("team", "", "change only the notes of this `TEAM`, and not those of all your teams that have the error")
	cmd.RunE = db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
		a := failures.Annotation{
			Owner: ifGiven(cmd, "owner", owner), Note: ifGiven(cmd, "note", note), Link: ifGiven(cmd, "link", link),
			Resolved: ifGiven(cmd, "resolved", resolved), Mute: ifGiven(cmd, "mute", mute), Team: ifGiven(cmd, "team", team),
		}
		before, err := session.Groups.Get(ctx, args[0])
		if err != nil {
			return err
		}
		if err := session.Groups.Annotate(ctx, args[0], a, session.AuditAction(why)); err != nil {
			return err
		}
		for _, replaced := range before.ReplacedNotes(a) {
			session.Warnf("this has replaced the note %q", replaced)
		}
		return session.ReportAction("changed", args[0], "changed group "+args[0])
	})
	return cmd
}

// ifGiven returns value, or nil if the flag is not on the command line. That tells an empty value from none.
func ifGiven[T any](cmd *cobra.Command, flag string, value *T) *T {
	if cmd.Flags().Changed(flag) {
		return value
	}
	return nil
}

func newGroupJoin(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:   "join GROUP OTHER",
		Short: "Show a group as part of another one, with all its later messages",
		Args:  storesession.ExactArgs(2),
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			if err := session.Groups.Join(ctx, args[0], args[1], session.AuditAction(why)); err != nil {
				return err
			}
			defer session.Suggest("take it back", session.Command("groups part "+args[0], "")) // after the result
			return session.ReportAction("joined", args[0], fmt.Sprintf("joined group %s to group %s", args[0], args[1]))
		}),
	}
	cmdutil.AddWhy(cmd, &why)
	return cmd
}

func newGroupPart(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:   "part GROUP",
		Short: "Undo the join of a group",
		Args:  storesession.ExactArgs(1),
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			if err := session.Groups.Part(ctx, args[0], session.AuditAction(why)); err != nil {
				return err
			}
			return session.ReportAction("parted", args[0], args[0]+" is a group of its own again")
		}),
	}
	cmdutil.AddWhy(cmd, &why)
	return cmd
}

func newGroupSplit(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:     "split GROUP FIELD|N",
		Short:   "Split a group by a field, a header, the type or the Nth # in its title; groups show lists the values",
		Example: "  holdfast groups split 5b0c body.currency\n  holdfast groups split 5b0c header.tenant\n  holdfast groups split 5b0c type",
		Args:    storesession.ExactArgs(2),
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			// A title has # for each part of the error that differs between messages. A number picks one of them.
			placeholder, err := strconv.Atoi(args[1])
			isNumber := err == nil
			var how string
			if isNumber {
				how = fmt.Sprint("at # number ", placeholder)
				err = session.Groups.Split(ctx, args[0], placeholder, session.AuditAction(why))
			} else {
				how = "by " + args[1]
				err = session.Groups.SplitBy(ctx, args[0], args[1], session.AuditAction(why))
			}
			if err != nil {
				return err
			}
			defer session.Suggest("the new ones", session.Command("groups", "")) // after the result
			return session.ReportAction("split", args[0], fmt.Sprintf("split group %s %s", args[0], how))
		}),
	}
	cmdutil.AddWhy(cmd, &why)
	return cmd
}
