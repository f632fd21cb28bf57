package cmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/source"
)

type deployCmd struct {
	app         *app
	project     string
	label       string
	environment string
	inherit     string
	preview     bool
	yes         bool
	detach      bool
}

func newDeploy(a *app) *cobra.Command {
	d := &deployCmd{app: a}
	c := &cobra.Command{
		Use: "deploy [folder | archive] --project <name>", Short: "Deploy a site or a service", Args: cobra.MaximumNArgs(1),
		Long: `Deploys a folder, an archive (` + source.Formats + `), a git repository
(--git) or a container image (--image). It shows a plan, uploads the files, and shows each phase until the new
version serves. Until then the version before still serves.

A folder, archive or repository with a Dockerfile is built into an image. One with an index.html, or with the folder that
build.output in its kontiki.yaml names, is a static site. It may have at most 20,000 files and 1 GiB.

Not uploaded from a folder: .git, what .kontikiignore names, and the files that variables are read from. Files that no
node would accept are refused before the upload.

kontiki.yaml of a folder is read on this machine; that of an archive or a repository is read on the node that builds.
Flags win over it. Settings that neither names are reset to their defaults, unless you pass --inherit live.

On a terminal the command asks before it begins. When you interrupt it, the deployment continues. Standard output gets
only the URL, or with --detach only the deployment's ID.`,
		Example: `  kontiki deploy ./site --project hello
  kontiki deploy site.tar.zst --project hello --replicas 2 --label v1.4 --yes
  kontiki deploy --git https://git.example.org/team/app.git --ref main --project app
  kontiki deploy --image registry.example.org/team/app:v3 --port 8080 --env DATABASE_URL --project app
  kontiki deploy ./site --project hello --preview`,
		RunE: func(c *cobra.Command, args []string) error { return d.run(c, args) },
	}
	f := c.Flags()
	addFields(f, "")
	f.StringVar(&d.label, "label", "", "your own name for this version")
	f.StringVar(&d.environment, "environment", "", "apply the overlay of this environment in kontiki.yaml")
	f.StringVar(&d.inherit, "inherit", "", "keep the settings that no flag or kontiki.yaml names, from this `deployment`: live, or a number")
	f.BoolVar(&d.preview, "preview", false, "serve this version only under a host of its own; the project does not change")
	f.BoolVar(&d.yes, "yes", false, "do not ask")
	f.BoolVar(&d.detach, "detach", false, "do not wait for the deployment")
	return c
}

// request resolves the command line into what is asked of the cluster. Nothing is asked of it yet.
func (d *deployCmd) request(c *cobra.Command, args []string) (api.Deploy, content, error) {
	in := api.Deploy{Create: true, Label: d.label, Preview: d.preview, Environment: d.environment, Inherit: d.inherit}
	p := config.Project{Git: &fsm.Git{}, Image: &fsm.Image{}}
	if err := putFields(c.Flags(), "", &p); err != nil {
		return in, content{}, err
	}
	content, err := contentOf(args, p.Git, p.Image)
	if err != nil {
		return in, content, err
	}
	if content.folder() {
		if p, err = d.app.projectFile(content.path, d.environment); err != nil {
			return in, content, err
		}
		in.Complete = true
		content, p.Git, p.Image = content.instead(p), nil, nil // no flag changes what the file names
		content.secret = append(p.EnvFiles, given(c.Flags(), "env-file")...)
	}
	if err := d.app.overFile(c.Flags(), &p); err != nil {
		return in, content, err
	}
	in.Git, in.Image, in.Spec, d.project = content.git, content.image, p.Spec, p.Name
	if d.project == "" {
		return in, content, usage(fmt.Sprintf("kontiki deploy %s --project <name>", content.asTyped()), "no project is named")
	}
	if !nameable(d.project) {
		return in, content, notNameable("the project", d.project, fmt.Sprintf("kontiki deploy %s --project shop", content.asTyped()))
	}
	if err := content.look(c.Context(), in); err != nil {
		return in, content, err
	}
	content.settle(in.Spec)
	return in, content, nil
}

func (d *deployCmd) run(command *cobra.Command, args []string) error {
	ctx := command.Context()
	in, content, err := d.request(command, args)
	if err != nil {
		return err
	}
	c, err := d.app.client()
	if err != nil {
		return err
	}
	plan, err := fetchPlan(ctx, c, d.project, in, content)
	if err != nil {
		return err
	}
	if err := d.showPlan(plan, content); err != nil {
		return err
	}
	if d.app.Terminal && !d.app.json {
		if err := d.app.confirm(d.yes, fmt.Sprintf("Deploy to project %s?", d.project)); err != nil {
			return err
		}
	}
	made, err := d.send(ctx, c, content, in)
	if err != nil {
		return err
	}
	if d.detach {
		return d.app.queued(made)
	}
	return d.app.follow(ctx, c, made)
}

// planOf returns the plan query for nodes of earlier versions.
func planOf(in api.Deploy, content content) client.PlanRequest {
	spec := in.Spec.Over(fsm.DefaultSpec())
	r := client.PlanRequest{How: client.How{Create: in.Create, Replicas: spec.Replicas, Health: spec.Health},
		Source: content.source(), Kind: content.kind, Preview: in.Preview, Exclusive: spec.Exclusive(), Overlap: spec.Container.Overlap, ImageVolumes: spec.Container.ImageVolumes,
		Unread: content.image == nil && !in.Complete}
	r.Health.Path = ""
	return r
}

func (d *deployCmd) showPlan(plan api.Plan, content content) error {
	if d.app.json && !d.detach { // with --detach there is one document, which is the deployment's
		return d.app.printJSON(map[string]any{"plan": plan, "files": content.files, "bytes": content.bytes, "left_out": append([]string{}, content.left...),
			"lfs_pointers": append([]string{}, content.lacking...), "warnings": append([]string{}, content.warnings...)})
	}
	d.app.say("%s", strings.TrimSuffix(renderPlan(plan, content), "\n"))
	return nil
}

// send hands over what is to be deployed.
func (d *deployCmd) send(ctx context.Context, c *client.Client, content content, in api.Deploy) (fsm.Deployment, error) {
	if content.path == "" {
		return c.DeploySource(ctx, d.project, in)
	}
	archive, done, err := content.open(ctx)
	if err != nil {
		return fsm.Deployment{}, err
	}
	defer done()
	bar := d.app.newBar()
	defer bar.clear()
	total, err := archive.Seek(0, io.SeekEnd)
	if err != nil {
		return fsm.Deployment{}, fmt.Errorf("measure archive: %w", err)
	}
	sent := func(n int64) {
		bar.draw(int(100*min(n, total)/max(total, 1)), fmt.Sprintf("uploading, %s of %s", size(min(n, total)), size(total)))
	}
	return c.DeployUpload(ctx, client.Upload{Project: d.project, Archive: archive, Deploy: in, OnSent: sent})
}
