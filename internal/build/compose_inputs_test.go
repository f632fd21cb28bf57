package build

import (
	"maps"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/agent"
)

func TestADeploymentFromAnotherCheckoutNoticesItsMissingFiles(t *testing.T) {
	const db = "db: {image: 'mariadb:${TAG:-11.4}', environment: {MARIADB_DATABASE: '${NAME:-app}', TZ: UTC}, volumes: ['data:/var/lib/mysql']}"
	const file = "services: {web: {image: web, environment: {THEME: '${THEME:-light}'}}, mq: {image: mq, ports: ['${BIND:-0.0.0.0}:1883:1883']}, " + db + "}\nvolumes: {data: {}}"
	for name, c := range map[string]struct {
		before, after, variables           map[string]string
		refused, promoted, pushed, preview bool
		message                            string
	}{
		"database name":    {before: map[string]string{".env": "NAME=shop\nUNUSED=1"}, refused: true, message: "took NAME, and"},
		"image":            {before: map[string]string{".env": "TAG=10.11"}, refused: true, message: "took TAG, and"},
		"another service":  {before: map[string]string{".env": "THEME=dark"}, message: "took THEME; to keep"},
		"same as default":  {before: map[string]string{".env": "NAME=app"}, message: "took NAME; to keep"},
		"pasted token":     {before: map[string]string{".env": "THEME=dark\nNAME\n"}, message: "took THEME; to keep"},
		"edited":           {before: map[string]string{".env": "NAME=shop"}, after: map[string]string{".env": "NAME=other"}},
		"promoted":         {before: map[string]string{".env": "NAME=shop\nTHEME=dark"}, after: map[string]string{".env": "NAME=dev\nTHEME=dark"}, promoted: true, refused: true, message: "live one, from which deployment #1 took NAME, and"},
		"promoted alike":   {before: map[string]string{".env": "NAME=shop"}, after: map[string]string{".env": "NAME=shop\nTHEME=dark"}, promoted: true},
		"pushed":           {before: map[string]string{".env": "NAME=shop"}, after: map[string]string{".env": "NAME=dev"}, pushed: true, refused: true, message: "the repository has its own"},
		"with an update":   {before: map[string]string{".env": "THEME=dark"}, after: map[string]string{"compose.yaml": strings.ReplaceAll(file, "11.4", "11.8")}, message: "took THEME; to keep"},
		"stored since":     {before: map[string]string{".env": "NAME=shop"}, variables: map[string]string{"NAME": "shop"}},
		"emptied":          {before: map[string]string{".env": "NAME=shop"}, after: map[string]string{".env": ""}},
		"override":         {before: map[string]string{"compose.override.yaml": "services: {web: {init: true}}"}, message: "also used compose.override.yaml"},
		"port":             {before: map[string]string{".env": "BIND=127.0.0.1"}, refused: true, message: "took BIND, and port 1883/tcp of service mq would become public"},
		"port is edited":   {before: map[string]string{".env": "BIND=127.0.0.1"}, after: map[string]string{".env": ""}, message: "newly publishes port 1883/tcp of service mq"},
		"port of override": {before: map[string]string{"compose.override.yaml": "services: {mq: {ports: !reset []}}"}, refused: true, message: "and port 1883/tcp of service mq would"},
		"another port":     {before: map[string]string{".env": "THEME=dark"}, after: map[string]string{"compose.yaml": strings.ReplaceAll(file, "1883:", "1884:")}, message: "publishes port 1884/tcp"},
		"preview":          {before: map[string]string{"compose.override.yaml": "services: {web: {init: true}}"}, preview: true, message: "also used compose.override.yaml"},
		"preview without its proxy": {before: map[string]string{"compose.override.yaml": "services: {auth: {image: auth, ports: ['80:4180']}}"},
			after: map[string]string{"compose.yaml": strings.ReplaceAll(file, "image: web,", "image: web, ports: ['80:3000'],")}, preview: true, refused: true, message: "of service web would become public"},
		"override is kept": {before: map[string]string{"compose.override.yaml": "services: {}"}, after: map[string]string{"compose.override.yaml": "services: {}"}},
	} {
		t.Run(name, func(t *testing.T) {
			log, d := composeCluster(t), uploadOf(t, "", nil)
			declare := func(files, variables map[string]string) (agent.Declaration, error) {
				tree := map[string]string{"compose.yaml": file}
				maps.Copy(tree, files)
				found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), treeOf(t, tree), d)
				if err != nil {
					t.Fatal(err)
				}
				return found.Declare(t.Context(), variables, plainSecrets{key: "k"}, hashBlob)
			}
			first, err := declare(c.before, nil)
			if err != nil {
				t.Fatal(err)
			}
			create := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "p", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
				Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}}
			log.Must(t, create)
			live := log.Run(t, create.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
				if r.Artifact != nil && w.Parent == "" {
					r.Artifact, r.Services, r.SealedSource, r.Held = nil, first.Services, first.SealedSource, first.Held
					r.Metadata = map[string]string{fsm.MetadataComposeFiles: strings.Join(first.Files, ", ")}
				}
			})
			if !live.Live() {
				t.Fatalf("%+v", live.Failure)
			}
			d.Preview = c.preview
			if c.pushed {
				d.Source.Type, d.Source.Git = fsm.SourceGit, &fsm.Git{}
			}
			if c.promoted {
				create.ID, create.Preview = fsm.NewID(), true
				log.Must(t, create)
				d.Rebuilds = create.ID
			}
			next, err := declare(c.after, c.variables)
			got := strings.Join(next.Warnings, "\n")
			if err != nil {
				got = err.Error()
			}
			if (err != nil) != c.refused || !strings.Contains(got, c.message) || c.message == "" && strings.Contains(got, "deployment") {
				t.Errorf("got %q, want %q; refused: %t", got, c.message, err != nil)
			}
		})
	}
}
