package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/config"
	"kontiki/internal/source"
	"kontiki/internal/upload"
)

type deployCmd struct {
	app         *cli.App
	project     string
	label       string
	environment string
	inherit     string
	preview     bool
	replace     bool
	yes         bool
	detach      bool
	dryRun      bool
}

func newDeploy(a *cli.App) *cobra.Command {
	d := &deployCmd{app: a}
	c := &cobra.Command{
		Use: "deploy [folder | archive]", Short: "Deploy a site, a container or a Compose application", Args: cobra.MaximumNArgs(1),
		Long: `Deploys a folder (by default the current one), an archive (` + source.Formats + `), a git repository (--git) or a container image (--image). It shows a plan, uploads
the files and reports each phase until the deployment is live. The previous deployment keeps serving until then.

A source with a Dockerfile is built into an image. A source with an index.html, or with build.output set in its kontiki.yaml, is a static
site. Otherwise, a source with a compose file (or -f) is deployed as a Compose application. For any other source, Kontiki detects
the stack and generates a Dockerfile; see kontiki config dockerfile. If that choice would publish server code or omit an application,
a new project requires --build-auto, --build-output or -f. A source may contain at most 200,000 files and 1 GiB.

Uploads exclude paths listed in .kontikiignore, env files, and .git unless a Dockerfile can read it. Files that the cluster would reject are reported before the upload.

For a folder, kontiki.yaml is read on this machine. For an archive or repository, it is read on the build node. Flags override the file.
All other settings are reset to their defaults, unless you pass --inherit live.

On a terminal the command asks for confirmation. If you interrupt it, the deployment continues. Standard output contains only the URL
(or the deployment ID, with --detach). With --dry-run, it contains the plan instead, and nothing is uploaded or changed.`,
		Example: `  kontiki deploy
  kontiki deploy --environment staging
  kontiki deploy ./site --project hello
  kontiki deploy site.tar.zst --project hello --replicas 2 --label v1.4 --yes
  kontiki deploy --git https://git.example.org/team/app.git --ref main --project app
  kontiki deploy --image registry.example.org/team/app:v3 --port 8080 --env DATABASE_URL --project app
  kontiki deploy . -f compose.yaml -f compose.prod.yaml --project shop
  kontiki deploy ./site --project hello --preview`,
		RunE: func(c *cobra.Command, args []string) error { return d.run(c, args) },
	}
	f := c.Flags()
	addFieldFlags(f, "")
	f.StringVar(&d.label, "label", "", "custom label for this deployment")
	f.StringVar(&d.environment, "environment", "", "use this environment's overrides from kontiki.yaml")
	f.BoolVar(&d.replace, "replace-environment", false, "replace the live deployment even if it is of another environment")
	f.StringVar(&d.inherit, "inherit", "", "inherit settings from this `deployment` (live, or a number); flags and kontiki.yaml override them")
	f.BoolVar(&d.preview, "preview", false, "deploy as a preview with its own URL, without changing the live deployment")
	f.BoolVar(&d.dryRun, "dry-run", false, "print the plan and change nothing")
	f.BoolVar(&d.yes, "yes", false, "skip the confirmation prompt")
	f.BoolVar(&d.detach, "detach", false, "do not wait for the deployment to finish")
	return c
}

// request builds the deployment request from the command line. It contacts the cluster only for --inherit, for an
// ambiguous source, and for a secret in a command.
func (d *deployCmd) request(c *cobra.Command, args []string) (api.Deploy, upload.Content, error) {
	in := api.Deploy{Create: true, Label: d.label, Preview: d.preview, Environment: d.environment, Inherit: d.inherit, ReplaceEnvironment: d.replace}
	p := config.Project{Git: &fsm.Git{}, Image: &fsm.Image{}}
	if err := applyFieldFlags(c.Flags(), "", &p); err != nil {
		return in, upload.Content{}, err
	}
	if c.Flags().Changed("environment") && d.environment == "" {
		d.app.Notice("warning: --environment is empty, so the base settings of kontiki.yaml apply")
	}
	emptyProject := c.Flags().Changed("project") && p.Name == ""    // usually an unset shell variable
	named := c.Flags().Changed("git") || c.Flags().Changed("image") // if it is empty, only -f selects this folder
	if len(args) == 0 && (!named || c.Flags().Changed("file") && p.Git.URL+p.Image.Reference == "") {
		args = []string{"."}
	}
	image := *p.Image
	content, err := contentOf(args, p.Git, p.Image)
	if err != nil {
		return in, content, err
	}
	if content.IsFolder() {
		var unreachable error
		canEncrypt := sync.OnceValue(func() (can bool) {
			can, unreachable = d.canEncrypt(c.Context())
			return can || unreachable != nil
		})
		if p, err = config.LoadFolder(content.Path, config.Reading{Environment: d.environment, Lookup: d.app.Lookup, Warn: d.app.Warn, CanEncrypt: canEncrypt}); err != nil {
			return in, content, cli.ConfigError(err)
		} else if unreachable != nil {
			return in, content, unreachable
		}
		in.Complete = true
		// A source in the project file replaces the folder. Clear it in p, so that the source flags cannot modify it.
		content, p.Git, p.Image = content.OrSourceOf(p), nil, nil
		content.EnvFiles = append(p.EnvFiles, flagStrings(c.Flags(), "env-file")...)
	}
	if err := applyDeployFlags(d.app, c.Flags(), content.Path, &p); err != nil {
		return in, content, err
	}
	if image.Pull != "" && image.Reference == "" {
		if err := applyPull(image.Pull, content, &p.Spec); err != nil {
			return in, content, err
		}
	}
	in.Git, in.Image, in.Spec, d.project = content.Git, content.Image, p.Spec, p.Name
	switch {
	case emptyProject && d.project != "":
		// Warn instead of failing, because existing scripts rely on an empty --project falling back to kontiki.yaml.
		d.app.Warn("--project is empty; using the project name from kontiki.yaml: " + d.project)
	case emptyProject:
		return in, content, cli.Usage(fmt.Sprintf("kontiki deploy %s --project <name>", sourceArgs(content)), "no project specified: --project is empty")
	case d.project == "":
		if d.project, err = d.app.DefaultProject(c); err != nil {
			return in, content, err
		}
		if d.project != "" && content.Path == "" && content.Image != nil {
			d.app.Warn("--image ignores the other settings of kontiki.yaml, such as volumes; to apply them, set image in that file, and run kontiki deploy")
		}
	}
	if d.project == "" {
		return in, content, cli.Usage(fmt.Sprintf("kontiki deploy %s --project <name>", sourceArgs(content)), "no project specified")
	}
	if !cli.IsPathSegment(d.project) {
		return in, content, cli.InvalidNameError("the project", d.project, fmt.Sprintf("kontiki deploy %s --project shop", sourceArgs(content)))
	}
	if content.IsFolder() && in.Inherit != "" {
		if err := d.readInherited(c.Context(), in, &content); err != nil {
			return in, content, err
		}
	}
	if err := d.check(c.Context(), &content, &in); err != nil {
		return in, content, err
	}
	content.InferKind(in.Spec)
	return in, content, nil
}

// canEncrypt reports whether the cluster's nodes expand references to secrets in commands.
func (d *deployCmd) canEncrypt(ctx context.Context) (bool, error) {
	c, err := d.app.Client()
	if err != nil {
		return false, err
	}
	me, err := c.Me(ctx)
	if errs.CodeOf(err) == errs.NotFound { // 0.1.0 has no such route
		return false, nil
	}
	return me.Level.Has(feature.CommandSecrets), err
}

// check validates the content. If it is ambiguous, or the live deployment contradicts its guessed route or private ports, check repeats that
// with the shape of that deployment.
func (d *deployCmd) check(ctx context.Context, content *upload.Content, in *api.Deploy) error {
	unchecked, spec := *content, in.Spec
	spec.Env = maps.Clone(spec.Env)
	rejected := checkContent(ctx, content, d.project, in)
	guessed := content.App.GuessedService()
	var withheld []int
	if content.App != nil {
		withheld = content.App.Withheld
	}
	var ambiguous *fsm.AmbiguousError
	if !errors.As(rejected, &ambiguous) && (rejected != nil || guessed == "" && len(withheld) == 0) {
		return rejected
	}
	c, err := d.app.Client()
	if err != nil {
		return rejected
	}
	plan, err := fetchPlan(ctx, c, d.project, in, upload.Content{})
	if err == nil && len(withheld) > 0 {
		err = d.warnOfEarlierBuilders(ctx, c, withheld)
	}
	published := func(p fsm.PublishedPort) bool { return slices.Contains(withheld, p.Port) }
	switch {
	case err != nil:
		return err
	case plan.CreateProject, rejected == nil && (plan.Live == nil || !slices.Contains(plan.Live.Unrouted, guessed) && !slices.ContainsFunc(plan.Live.Ports, published)):
		return rejected
	case rejected == nil:
		in.Spec = spec
	case plan.Live == nil: // a node of an earlier version does not ask
		plan.Live = &fsm.Shape{Kind: ambiguous.Accepts}
	case plan.Live.Kind == fsm.ShapeBuilt: // an earlier builder would publish the source instead
		if me, err := c.Me(ctx); err != nil || !me.Level.Has(feature.KeptKinds) {
			return cmp.Or(err, rejected)
		}
	}
	*content = unchecked
	content.Live = *plan.Live
	return checkContent(ctx, content, d.project, in)
}

// warnOfEarlierBuilders warns that ports which the plan calls private are published if a node with an earlier version builds the deployment.
func (d *deployCmd) warnOfEarlierBuilders(ctx context.Context, c *client.Client, ports []int) error {
	me, err := c.Me(ctx)
	if err == nil && !me.Level.Has(feature.PrivatePorts) {
		d.app.Warn(fmt.Sprintf("until the cluster's upgrade is finished, a node with version 0.3.0 may build this deployment and publish the ports %s on every node; "+
			"to prevent that, remove them or bind them to 127.0.0.1", strings.Trim(fmt.Sprint(ports), "[]")))
	}
	if errs.CodeOf(err) == errs.NotFound { // 0.1.0 has no such route, and no Compose applications
		return nil
	}
	return err
}

// readInherited asks the cluster for the inherited settings that decide the files to upload.
func (d *deployCmd) readInherited(ctx context.Context, in api.Deploy, content *upload.Content) error {
	c, err := d.app.Client()
	if err != nil {
		return err
	}
	plan, err := fetchPlan(ctx, c, d.project, &in, upload.Content{})
	content.Inherits, content.Compose = !plan.DefaultBuild && !plan.CreateProject, plan.Compose
	return err
}

func (d *deployCmd) run(command *cobra.Command, args []string) error {
	ctx := command.Context()
	in, content, err := d.request(command, args)
	if err != nil {
		return err
	}
	c, err := d.app.Client()
	if err != nil {
		return err
	}
	fetch := func() (api.Plan, error) { return fetchPlan(ctx, c, d.project, &in, content) }
	plan, err := fetch()
	if err != nil {
		return err
	}
	if err := d.showPlan(plan, content); err != nil || d.dryRun {
		return err
	}
	if err := confirmPlan(d.app, d.yes, fmt.Sprintf("Deploy to project %s?", d.project), plan, fetch); err != nil {
		return err
	}
	created, err := d.send(ctx, c, content, in)
	if err != nil {
		return err
	}
	if d.detach {
		return queued(d.app, created)
	}
	return Follow(ctx, d.app, c, created, planWarnings(plan, content)...)
}

// legacyPlanRequest returns the plan query for nodes of earlier versions.
func legacyPlanRequest(in api.Deploy, content upload.Content) client.PlanRequest {
	spec := in.Spec.WithDefaults()
	r := client.PlanRequest{Create: in.Create, Replicas: spec.Replicas, Health: spec.Health,
		Source: content.SourceType(), Kind: content.Kind, Preview: in.Preview, Exclusive: spec.Exclusive(), Overlap: spec.Container.Overlap, ImageVolumes: spec.Container.ImageVolumes,
		Unread: content.Image == nil && !in.Complete}
	r.Health.Path = ""
	return r
}

func (d *deployCmd) showPlan(plan api.Plan, content upload.Content) error {
	warnings := append([]string{}, forProject(plan, content).Warnings...)
	if content.Detected != nil {
		warnings = append(warnings, forProject(plan, content).Detected.Warnings...)
	}
	if d.app.JSON && (d.dryRun || !d.detach) { // with --detach, the deployment is the only JSON document
		return d.app.PrintJSON(map[string]any{"plan": plan, "files": content.Files, "bytes": content.Bytes, "left_out": append([]string{}, content.Excluded...),
			"lfs_pointers": append([]string{}, content.LFSPointers...), "warnings": warnings})
	}
	if d.app.JSON {
		for _, warning := range planWarnings(plan, content) {
			d.app.Notice("warning: %s", warning)
		}
		return nil
	}
	return printPlan(d.app, renderPlan(plan, content), d.dryRun)
}

// send submits the deployment, uploading its content if needed.
func (d *deployCmd) send(ctx context.Context, c *client.Client, content upload.Content, in api.Deploy) (fsm.Deployment, error) {
	if content.Path == "" {
		return c.DeploySource(ctx, d.project, in)
	}
	bar := d.app.NewBar()
	defer bar.Clear()
	return content.Send(ctx, c, d.project, in, func(p upload.Progress) { bar.Draw(int(100*p.Done/max(p.Total, 1)), uploadText(p)) })
}

// uploadText returns the label of an upload's progress bar.
func uploadText(p upload.Progress) string {
	switch {
	case p.Packing:
		return fmt.Sprintf("reading files, %s of %s", cli.Size(p.Done), cli.Size(p.Total))
	case p.Reused > 0:
		return fmt.Sprintf("uploading, %s of %s (%s unchanged)", cli.Size(p.Done), cli.Size(p.Total), cli.Size(p.Reused))
	}
	return fmt.Sprintf("uploading, %s of %s", cli.Size(p.Done), cli.Size(p.Total))
}
