package database

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/errs"
	"kontiki/fsm"
)

func newAdd(a *cli.App) *cobra.Command {
	var in api.AddDatabase
	var dryRun, detach bool
	c := &cobra.Command{
		Use: "add <project> <postgres | mariadb | redis>", Short: "Add a database to a project", Args: cobra.ExactArgs(2),
		Long: `Starts a database on the project's private network, with a volume, snapshots and a generated password. The application
restarts with the database's URL in DATABASE_URL, or in REDIS_URL for Redis. The project is created if it does not exist, so you can
add a database before the first deployment.

Deployments, restarts and rollbacks leave the database running. A preview gets its own, empty database.`,
		Example: "  kontiki db add shop postgres\n  kontiki db add shop redis --name cache --variable CACHE_URL",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			in.Engine = fsm.DatabaseEngine(args[1])
			if dryRun {
				return showPlan(ctx, a, c, args[0], in)
			}
			created, err := c.AddDatabase(ctx, args[0], in)
			if err != nil {
				return err
			}
			err = follow(ctx, a, c, created, detach, "Added the database "+created.Service+"."+nextStep(args[0], created.Service, in.Replicated))
			if cli.ExitCode(err) == cli.ExitDeployment && !in.ReuseVolume && errs.CodeOf(err) != errs.ImageMissing {
				a.Notice("Adding a database runs no migration. If the application requires its tables, run kontiki stop %s, repeat this command with --reuse-volume, and deploy.", args[0])
			}
			return err
		}),
	}
	f := c.Flags()
	f.StringVar(&in.Name, "name", "", "service and host `name` of the database (default db, or redis for Redis)")
	f.StringVar(&in.Variable, "variable", "", "`name` of the variable for the URL (default DATABASE_URL, REDIS_URL for Redis, or that of a reused volume)")
	addImageFlags(c, &in.Image, &in.Credential)
	f.BoolVar(&in.Replicated, "replicated", false, "run PostgreSQL on three nodes, so that it survives the loss of one")
	f.BoolVar(&in.ReuseVolume, "reuse-volume", false, "start on the project's existing volume <name>-data, such as one restored from the trash")
	f.BoolVar(&dryRun, "dry-run", false, "show what would change, without changing anything")
	f.BoolVar(&detach, "detach", false, "do not wait for the deployment")
	return c
}

// nextStep returns the end of the message about a database that has just gone live.
func nextStep(project, service string, replicated bool) string {
	if replicated {
		return fmt.Sprintf(" It does not tolerate the loss of its node until two other nodes have copied it.\n  next: kontiki db members %s %s", project, service)
	}
	return fmt.Sprintf("\n  next: kontiki db shell %s %s", project, service)
}

func addImageFlags(c *cobra.Command, image, credential *string) {
	c.Flags().StringVar(image, "image", "", "run this `image`, which must be configured like the official one")
	c.Flags().StringVar(credential, "credential", "", "`name` of the stored credential for the image's registry")
}

func showPlan(ctx context.Context, a *cli.App, c *client.Client, project string, in api.AddDatabase) error {
	plan, err := c.PlanAddDatabase(ctx, project, in)
	if err != nil {
		return err
	}
	if !a.JSON {
		showChanges(a, plan)
	}
	return a.Result(plan, "Nothing was changed.")
}

func showChanges(a *cli.App, plan api.DatabasePlan) {
	for _, change := range plan.Changes {
		if change.Warning {
			a.Warn(change.Message)
		} else {
			a.Notice("- %s", cli.Visible(change.Message))
		}
	}
}

// follow prints what a deployment changes, waits for it unless detach is set, and then prints done.
func follow(ctx context.Context, a *cli.App, c *client.Client, created api.DatabaseDeployment, detach bool, done string) error {
	d := created.Deployment
	if created.Unchanged {
		return a.Result(created, "No changes. Deployment #%d is live.", d.Number)
	}
	showChanges(a, created.DatabasePlan)
	if detach {
		return a.Result(created, "Queued deployment #%d.\n  next: kontiki status %s", d.Number, d.ID)
	}
	if err := deploy.Follow(ctx, a, c, d); err != nil || a.JSON {
		return err
	}
	a.Say("%s", done)
	return nil
}

func newUpdate(a *cli.App) *cobra.Command {
	var in api.UpdateDatabase
	var replicated, detach bool
	c := &cobra.Command{
		Use: "update <project> [service]", Short: "Change a database's image, replication or passwords", Args: cobra.RangeArgs(1, 2),
		Long: `Changes a database that was added with kontiki db add. The database restarts; the application keeps running, and must reconnect.

If --image is the current image, its tag is pulled again, which installs the newest minor version. A different major version of
PostgreSQL is refused, because it cannot open the data.

--rotate-passwords replaces the generated passwords. The application restarts with the new URL after the database, and cannot connect until
then. If the deployment fails, the previous passwords apply again.`,
		Example: "  kontiki db update shop --rotate-passwords\n  kontiki db update shop --image postgres:17-bookworm\n  kontiki db update shop db --replicated\n  kontiki db update shop db --replicated=false",
	}
	c.RunE = a.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		if c.Flags().Changed("replicated") {
			in.Replicated = &replicated
		} else if in.Image == "" && !in.RotatePasswords {
			return cli.Usage("specify --image, --replicated, --replicated=false or --rotate-passwords", "there is nothing to change")
		}
		project, service := target(args)
		created, err := cl.UpdateDatabase(ctx, project, service, in)
		if err != nil {
			return err
		}
		if !in.RotatePasswords {
			return follow(ctx, a, cl, created, detach, "Updated the database "+created.Service+"."+nextStep(project, created.Service, replicated))
		}
		err = follow(ctx, a, cl, created, detach, fmt.Sprintf("The database %s has new passwords.\n  next: if you have stopped services for this, run kontiki env apply %s before you start them",
			created.Service, project))
		if cli.ExitCode(err) == cli.ExitDeployment {
			a.Warn("the previous passwords apply again")
		}
		return err
	})
	addImageFlags(c, &in.Image, &in.Credential)
	c.Flags().BoolVar(&in.RotatePasswords, "rotate-passwords", false, "generate new passwords, and restart the database and the application")
	c.Flags().BoolVar(&replicated, "replicated", false, "run PostgreSQL on three nodes; --replicated=false returns to one")
	c.Flags().BoolVar(&detach, "detach", false, "do not wait for the deployment")
	return c
}

func newRemove(a *cli.App) *cobra.Command {
	var yes, detach bool
	c := &cobra.Command{
		Use: "remove <project> [service]", Short: "Stop a database and move its data to the trash", Args: cobra.RangeArgs(1, 2),
		Long: `Removes a database that was added with kontiki db add. The application keeps running, and loses the database's variable at its
next deployment or restart. A rollback does not bring the database back.

To recover it, restore its volume with kontiki volume trash restore, and run kontiki db add with --reuse-volume.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project, service := target(args)
			db, err := attached(ctx, c, project, service)
			if err != nil {
				return err
			}
			standbys, flags := "", "--reuse-volume"
			if db.Mode == fsm.PostgresReplicated {
				standbys, flags = " The standbys' copies become stale volumes.", flags+" --replicated"
			}
			volumes, err := volumesOf(ctx, c, db)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(volumes, func(r fsm.VolumeRecord) bool { return r.Missing != "" }) {
				a.Warn("the database's volume is missing, so the trash will not have its data. To keep the data, first restore it: see kontiki volume list " + project)
			}
			question := fmt.Sprintf("The application loses %s at its next deployment or restart.%s Stop the database %s of project %s, and move its data to the trash for 7 days?",
				db.Variable, standbys, db.Service, project)
			if err := a.Confirm(yes, question); err != nil {
				return err
			}
			if !yes {
				if err := checkSameVolumes(ctx, c, db, volumes); err != nil {
					return err
				}
			}
			created, err := c.RemoveDatabase(ctx, project, db.Service)
			if err != nil {
				return err
			}
			return follow(ctx, a, c, created, detach, fmt.Sprintf(`Removed the database %s. To recover it:
  kontiki volume trash list %s
  kontiki volume trash restore <id>
  kontiki db add %[2]s %[3]s --name %[1]s --variable %[4]s %[5]s`, db.Service, project, db.Engine, db.Variable, flags))
		}),
	}
	cli.AddYesFlag(c, &yes)
	c.Flags().BoolVar(&detach, "detach", false, "do not wait for the deployment")
	return c
}

func volumesOf(ctx context.Context, c *client.Client, db api.Database) ([]fsm.VolumeRecord, error) {
	p, err := c.Project(client.WithConsistentReads(ctx), db.Project)
	return slices.DeleteFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return !slices.Contains(db.Volumes, r.Name) }), err
}

// checkSameVolumes returns an error if a database has been replaced by another of its name, as in a major upgrade.
func checkSameVolumes(ctx context.Context, c *client.Client, db api.Database, before []fsm.VolumeRecord) error {
	now, err := volumesOf(ctx, c, db)
	if err == nil && !slices.EqualFunc(before, now, func(a, b fsm.VolumeRecord) bool { return a.ID == "" || a.ID == b.ID }) {
		return errs.New(errs.Conflict, "the volumes of the database %s have changed since the prompt, so it was not removed", db.Service).
			WithHint("check it with kontiki db list %s, and run the command again", db.Project)
	}
	return err
}

// attached returns an attached database, so that the user confirms its name. service is "" for the project's only one.
func attached(ctx context.Context, c *client.Client, project, service string) (api.Database, error) {
	all, err := c.Databases(ctx, project)
	if err != nil {
		return api.Database{}, err
	}
	found := slices.DeleteFunc(all.Items, func(d api.Database) bool { return service != "" && d.Service != service })
	switch list := "list them: kontiki db list " + project; {
	case len(found) == 0:
		return api.Database{}, errs.New(errs.NotFound, "project %q has no matching database", project).WithHint("%s", list)
	case len(found) > 1:
		return api.Database{}, cli.Usage(list, "a service name is required, because project %q has several databases", project)
	case !found[0].Attached:
		return api.Database{}, errs.New(errs.Conflict, "the database was not added with kontiki db add").
			WithHint("remove it from the project's source and deploy; then move its data to the trash with kontiki volume delete")
	}
	return found[0], nil
}

// acceptYes lets scripts pass --yes to a command that changes a database without a prompt.
func acceptYes(c *cobra.Command) *cobra.Command {
	c.Flags().Bool("yes", false, "has no effect, because this command does not prompt")
	return c
}
