package agent

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
)

func TestImageAccess(t *testing.T) {
	testtier.Slow(t)
	var (
		image    = digestOf([]byte("image"))
		manifest = "@" + digestOf([]byte("manifest"))
		private  = "example.org/shop/app" + manifest // the credentials of the stage are for example.org
		public   = "public.example.org/app" + manifest
		pulled   = engine.Provenance{Managed: true, Digests: []string{private}}
		down     = errs.New(errs.ImageMissing, "cannot be reached: %w", errs.New(errs.Unavailable, "refused"))
	)
	deployed := func(project, reference, credential string) *fsm.Deployment {
		return &fsm.Deployment{Project: project, Source: fsm.Source{Image: &fsm.Image{Reference: reference, Credential: credential}}}
	}
	for name, c := range map[string]struct {
		before     *fsm.Deployment // of the same image
		from       engine.Provenance
		reference  string // that the requested name resolves to
		credential bool   // the project has one for example.org
		pullable   string // what a registry lets the project pull
		registry   error
		want       errs.Code
	}{
		"an operator's":                        {},
		"an operator's, also copied here":      {from: engine.Provenance{Managed: true, Tagged: true}},
		"a copy of an operator's":              {before: deployed("shop", "", ""), from: engine.Provenance{Managed: true}},
		"built for the project":                {from: engine.Provenance{Managed: true, BuiltFor: "blog"}},
		"built for the project, since pruned":  {from: engine.Provenance{Managed: true, BuiltFor: "blog", BuiltBy: "7ZZZZZZZZZ0000000000000000"}},
		"built for a deleted namesake":         {from: engine.Provenance{Managed: true, BuiltFor: "blog", BuiltBy: "0000000000ZZZZZZZZZZZZZZZZ"}, want: errs.Policy},
		"built for another project":            {from: engine.Provenance{Managed: true, BuiltFor: "shop"}, want: errs.Policy},
		"built for another, and tagged":        {from: engine.Provenance{Managed: true, Tagged: true, BuiltFor: "shop"}, want: errs.Policy},
		"built for another, listed elsewhere":  {from: engine.Provenance{Managed: true, BuiltFor: "shop"}, reference: public, pullable: public, want: errs.Policy},
		"private":                              {before: deployed("shop", private, "hub"), from: pulled, reference: private, want: errs.Policy},
		"private, by ID":                       {before: deployed("shop", private, "hub"), from: pulled, want: errs.Policy},
		"private, a copy":                      {before: deployed("shop", private, "hub"), from: engine.Provenance{Managed: true}, want: errs.Policy},
		"private, listed by another registry":  {before: deployed("shop", private, "hub"), from: pulled, reference: public, pullable: public, want: errs.Policy},
		"private, with a credential":           {before: deployed("shop", private, "hub"), from: pulled, credential: true, pullable: private},
		"private, registry down":               {before: deployed("shop", private, "hub"), from: pulled, registry: down, want: errs.Unavailable},
		"private and its own, registry down":   {before: deployed("blog", private, "own"), from: pulled, registry: down},
		"private, left behind":                 {from: pulled, want: errs.Policy},
		"private, its first deployment pruned": {before: deployed("shop", private, ""), from: pulled, want: errs.Policy},
		"public":                               {from: engine.Provenance{Managed: true}, reference: public, pullable: public},
		"public and shared, registry down":     {before: deployed("shop", public, ""), from: engine.Provenance{Managed: true}, reference: public, registry: down},
		"public, pulled with a credential":     {before: deployed("shop", private, "hub"), from: pulled, reference: private, pullable: private},
	} {
		for _, where := range []string{"on this engine", "on another engine"} {
			if where == "on another engine" && c.reference != "" {
				continue // a peer sends no reference
			}
			t.Run(name+"/"+where, func(t *testing.T) {
				onStage(t, nil, func(s *stage) {
					s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
					for credential, project := range map[string]string{"hub": "shop", "own": "blog"} {
						s.must(fsm.CredentialSet{Name: credential, Type: fsm.CredentialRegistry, Server: "example.org", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}, Projects: []string{project}})
					}
					if d := c.before; d != nil {
						const earlier = "example.org/shop/app:1"
						s.disk.set(func() {
							s.disk.names[earlier], s.disk.images[image] = fsm.ImageRef{ID: image, Reference: d.Source.Image.Reference}, true
						})
						src := ofImage(earlier)
						src.Image.Credential = d.Source.Image.Credential
						s.create(1, d.Project, src, appSpec())
						s.want(1, fsm.StatusActive)
					}
					const requested = "example.org/library/requested:1"
					s.disk.set(func() {
						s.disk.provenance[image] = c.from
						s.disk.registry[c.pullable] = fsm.ImageRef{}
						if where == "on another engine" {
							s.disk.peers[requested] = image
							return
						}
						s.disk.names[requested], s.disk.images[image] = fsm.ImageRef{ID: image, Reference: c.reference}, true
					})
					if c.registry != nil {
						s.disk.failing("Images.CheckRegistry", 1000, c.registry)
					}
					src := ofImage(requested)
					if c.credential {
						src.Image.Credential = "own"
					}
					stored := s.disk.count("Blobs.Put")
					s.create(2, "blog", src, appSpec())
					if c.want == "" {
						s.want(2, fsm.StatusActive)
						return
					}
					f := s.failed(2, c.want)
					if said := f.Message + f.Hint + s.logOf(2, fsm.PhasePullingSource); f.Hint == "" || strings.Contains(said, "shop") || strings.Contains(said, image) {
						t.Errorf("the refusal has no hint or reveals the image: %s", said)
					}
					if tag := peek(s.disk, s.disk.tags, "blog/"+id(2)); tag != "" || s.disk.count("Blobs.Put") != stored {
						t.Errorf("the refused image was stored or tagged: %q", tag)
					}
				})
			})
		}
	}
}

// A cluster-wide deployer may deploy any image. That shares it with the project that it is deployed to, and with no other.
func TestAClusterWideDeployerSharesAnImageWithOneProject(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		reference, ref := s.version(1, true)
		s.disk.set(func() { s.disk.provenance[ref.ID] = engine.Provenance{Managed: true, BuiltFor: "staging"} })
		s.must(fsm.DeploymentCreate{ID: id(1), Project: "shop", Create: true, Spec: appSpec(), Source: ofImage(reference), ClusterWide: true})
		s.must(fsm.DeploymentStart{ID: id(1), Builder: "n1", Targets: []string{"n1"}})
		s.want(1, fsm.StatusActive)
		s.create(2, "shop", ofImage(reference), appSpec())
		s.want(2, fsm.StatusActive)
		s.create(3, "blog", ofImage(reference), appSpec())
		s.failed(3, errs.Policy)
	})
}

// A deployment that reuses a private image without a credential records that the image is private.
func TestAReusedPrivateImageStaysPrivate(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.must(fsm.CredentialSet{Name: "hub", Type: fsm.CredentialRegistry, Server: "docker.io", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}})
		reference, ref := s.version(1, false)
		src := ofImage(reference)
		src.Image.Credential = "hub"
		s.create(1, "shop", src, appSpec())
		s.want(1, fsm.StatusActive)
		s.create(2, "shop", ofImage(reference), appSpec())
		if d := s.want(2, fsm.StatusActive); d.PhaseMetadata[fsm.MetadataPrivateImage] == "" {
			t.Errorf("metadata of %s: %v", ref.ID, d.PhaseMetadata)
		}
		s.must(fsm.ProjectRestart{ID: id(3), Project: "shop"})
		s.must(fsm.DeploymentStart{ID: id(3), Builder: "n1", Targets: []string{"n1"}})
		if !s.want(3, fsm.StatusActive).HasPrivateImage() {
			t.Error("a restart has dropped the mark")
		}
	})
}

func TestOnlyAPreviewsDatabasesMayUseTheirImages(t *testing.T) {
	for project, want := range map[string]bool{"shop": true, "pr12--shop": false} {
		database := &fsm.Deployment{Project: project}
		database.Attached = fsm.EnginePostgres
		if got := grants(database, &fsm.Deployment{Project: project}); got != want || !grants(database, database) {
			t.Errorf("the application of %s may use the database's image: %t", project, got)
		}
	}
}
