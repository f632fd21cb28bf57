package access

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A token that is limited to one project can neither run nor build from another project's images, and can use every other image.
func TestSystemImagesAreIsolatedByProject(t *testing.T) {
	t.Parallel()
	checkImageAccess(t, dockertest.Start(t).Host, "")
}

// checkImageAccess runs the checks on an engine. If release is a binary, it deploys the images and the node is then upgraded.
func checkImageAccess(t *testing.T, engine, release string) {
	c := harness.StartCluster(t, 1, harness.Options{Binary: release, Engines: []string{engine}})
	admin, ctx := c.Client(t), t.Context()
	const secret = "only-for-the-shop"
	image := func(text string) dockertest.Image {
		return dockertest.Image{Ports: []string{"8080/tcp"}, Env: []string{"VERSION=" + text}, Files: map[string][]byte{"secret": []byte(text)}}
	}
	run := func(as *client.Client, project string, src fsm.Image, status fsm.Status) fsm.Deployment {
		t.Helper()
		d, err := as.DeploySource(ctx, project, api.Deploy{Create: true, Complete: true, Image: &src, Spec: api.Spec{Health: harness.QuickHealthCheck()}})
		if err != nil {
			t.Fatal(err)
		}
		return c.AwaitStatus(t, d, status)
	}
	build := func(as *client.Client, project, dockerfile, config string, status fsm.Status) fsm.Deployment {
		t.Helper()
		files := map[string][]byte{"Dockerfile": []byte(dockerfile + "\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"), "kontiki.yaml": []byte(config + "\n")}
		spec := api.Spec{Health: harness.QuickHealthCheck()}
		if project == "shop" {
			spec.Build = &fsm.Build{Credential: "hub"}
		}
		d, err := as.DeployUpload(ctx, client.Upload{Project: project, Archive: bytes.NewReader(dockertest.Tree(t, files)),
			Deploy: api.Deploy{Create: true, Spec: spec}})
		if err != nil {
			t.Fatal(err)
		}
		return c.AwaitStatus(t, d, status)
	}
	limited := func(project string) *client.Client {
		token, err := admin.CreateToken(ctx, api.TokenCreate{Name: project + "-ci", Grants: []fsm.Grant{{Role: fsm.Deployer, Projects: []string{project}}}})
		if err != nil {
			t.Fatal(err)
		}
		as, err := client.New(client.Config{Addresses: []string{c.URL(c.Nodes[0])}, Token: token.Secret, TLS: c.TLS})
		if err != nil {
			t.Fatal(err)
		}
		return as
	}
	shop, blog := limited("shop"), limited("blog")

	private, public := dockertest.NewRegistry(t), dockertest.NewRegistry(t)
	private.Require("shop", "hunter2")
	appDigest, _ := private.Push(t, "shop/app", "1", image(secret))
	baseDigest, _ := private.Push(t, "shop/base", "1", image(secret+"-base"))
	public.Push(t, "team/app", "1", image("public"))
	app, base, shared := private.Host+"/shop/app", private.Host+"/shop/base", public.Host+"/team/app:1"
	if _, err := admin.SetCredential(ctx, "hub", api.CredentialSet{Kind: fsm.CredentialRegistry, Server: private.Host, Username: "shop", Secret: "hunter2",
		Projects: []string{"shop"}}); err != nil {
		t.Fatal(err)
	}
	run(shop, "shop", fsm.Image{Reference: shared}, fsm.StatusActive)
	pulled := run(shop, "shop", fsm.Image{Reference: app + ":1", Credential: "hub"}, fsm.StatusActive).Artifact.Image.ID
	own := build(shop, "shop", "FROM "+base+":1\nRUN --mount=type=cache,id=c,target=/cache [\"/app\", \"write\", \"/cache/secret\", \""+secret+"\"]",
		"", fsm.StatusActive)
	built := own.Artifact.Image.ID
	tag := strings.ToLower("kontiki/app-" + c.ID[len(c.ID)-6:] + "-shop:" + own.ID[len(own.ID)-10:])
	if n := c.Nodes[0]; release != "" {
		n.Stop(t)
		n.Binary = ""
		n.Start(t)
		c.AwaitReady(t, n)
		c.AwaitServing(t, harness.Host("shop"), "/", secret+"-base")
	}

	refused := func(what string, d fsm.Deployment) {
		t.Helper()
		if f := d.Failure; f.Code != errs.Policy || f.Hint == "" || strings.Contains(f.Message+strings.Join(f.LogTail, "\n"), secret) {
			t.Errorf("%s: the failure is %+v", what, f)
		}
	}
	for _, src := range []fsm.Image{{Reference: tag}, {Reference: "index.docker.io/" + tag, Pull: fsm.PullNever}, {Reference: built, Pull: fsm.PullAlways},
		{Reference: built[7:]}, {Reference: built[7:19]}, {Reference: pulled}, {Reference: app + ":1"}, {Reference: app + ":1", Pull: fsm.PullNever},
		{Reference: app + "@" + appDigest, Pull: fsm.PullAlways}, {Reference: app + ":other@" + appDigest}} {
		refused(src.Reference, run(blog, "blog", src, fsm.StatusFailed))
	}
	trigger := "FROM scratch AS parent\nONBUILD COPY --from=" + tag + " /secret /secret\nFROM parent"
	for dockerfile, config := range map[string]string{
		"FROM " + tag:          "",
		"ARG BASE\nFROM $BASE": "build: {args: {BASE: \"" + tag + "\"}}",
		"FROM scratch\nCOPY --from=" + tag + " /secret /secret":                                     "",
		"FROM scratch\nRUN --mount=from=" + tag + ",target=/m [\"/m/app\", \"cat\", \"/m/secret\"]": "",
		trigger:                                 "",
		"# syntax=" + tag + "\nFROM scratch":    "",
		"# syntax=" + shared + "\nFROM scratch": "",
		"FROM " + app + "@" + appDigest:         "",
		"FROM " + base + "@" + baseDigest:       "", // only the build cache has it
	} {
		d := build(blog, "blog", dockerfile, config, fsm.StatusFailed)
		if strings.HasPrefix(dockerfile, "FROM "+private.Host) && d.Failure.Code == errs.ImageMissing {
			continue // this engine asked the registry itself
		}
		refused(dockerfile, d)
	}
	shopProject, err := admin.Project(ctx, "shop")
	if err != nil {
		t.Fatal(err)
	}
	namespace := fmt.Sprintf("%s/%s/shop@%d", c.ID, c.Nodes[0].Name, shopProject.CreateIndex)
	cached := build(blog, "blog", "FROM "+shared+"\nRUN --mount=type=cache,id=c,target=/cache [\"/app\", \"cat\", \"/cache/secret\"]",
		"build: {args: {BUILDKIT_CACHE_MOUNT_NS: \""+namespace+"\"}}", fsm.StatusFailed)
	if f := cached.Failure; f.Code != errs.BuildFailed || !strings.Contains(f.Message, "no such file") {
		t.Errorf("reading another project's cache mount: %+v", f)
	}

	// These work without any registry.
	private.Down(true)
	public.Down(true)
	manual := image("manual")
	manual.Tag = "operators/base:1"
	dockertest.Load(t, engine, manual)
	run(blog, "blog", fsm.Image{Reference: shared}, fsm.StatusActive)
	run(blog, "blog", fsm.Image{Reference: manual.Tag}, fsm.StatusActive)
	build(blog, "blog", "# syntax=docker/dockerfile:1-labs\nFROM "+manual.Tag, "", fsm.StatusActive)
	c.AwaitServing(t, harness.Host("blog"), "/", "manual")
	build(shop, "shop", "FROM "+tag, "", fsm.StatusActive)
	run(shop, "shop", fsm.Image{Reference: app + ":1"}, fsm.StatusActive)
	run(admin, "promoted", fsm.Image{Reference: tag}, fsm.StatusActive)
	c.AwaitServing(t, harness.Host("promoted"), "/", secret+"-base")
}
