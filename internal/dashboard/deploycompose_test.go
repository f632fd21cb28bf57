package dashboard_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestDeployFormSendsComposeOptions(t *testing.T) {
	c := newServicesCluster(t)
	want := fsm.ComposeOptions{Files: []string{"a.yaml", "b.yaml"}, Profiles: []string{"jobs"}, Route: "web:80"}
	for _, from := range []string{"from=folder", "from=git&git=https://git.example.org/shop.git"} {
		plan, d := c.submitPlan(t, fsmtest.Secret, from+"&project=shop&compose=a.yaml,+b.yaml&profile=jobs&route=web:80")
		wantText(t, from, plan, "-f a.yaml -f b.yaml --profile jobs --route web:80")
		if diff := cmp.Diff(want, d.Spec.Compose); diff != "" {
			t.Errorf("%s (-want +got):\n%s", from, diff)
		}
		c.Must(t, fsm.DeploymentCancel{ID: d.ID})
	}
	if _, d := c.submitPlan(t, fsmtest.Secret, "from=image&image=registry.example.org/app:1&project=api&compose=a.yaml"); d.Spec.Compose.IsSet() {
		t.Errorf("an image has the options %+v", d.Spec.Compose)
	}
}

func TestPlanOfAComposeFolder(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	c.Must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"SECRET": {Key: "k1", Box: []byte("sealed")}}})
	const (
		web     = "services:\n  web:\n    image: nginx\n    ports: [\"80:80\"]\n"
		unsent  = "" // the browser lists the file without its content
		later   = "validated during the deployment"
		secrets = web + "    environment:\n      A: ${SECRET:?}\n      B: ${TOKEN:?}\n      C: ${USER:?}\n"
	)
	for _, tt := range []struct {
		name, project, compose, profile string
		files                           map[string]string
		status                          int
		texts                           []string
	}{
		{"services", "new", "", "jobs", map[string]string{"compose.yaml": web + "    environment: [A=$UNSET]\n  job:\n    image: busybox\n    profiles: [jobs]\n    privileged: true\n"},
			http.StatusOK, []string{"service web: image nginx", "service job: image busybox", "saved as project variables, unless someone sets them first. UNSET", "grants service job these host permissions: privileged"}},
		{"a local database's files", "new", "", "", map[string]string{"compose.yaml": web + "    volumes: [./data:/data, './data/app.yml:/app.yml:ro', './dist:/app:ro']\n", ".gitignore": "data\ndist", "data/dump.rdb": unsent, "data/app.yml": unsent, "dist/app": unsent},
			http.StatusOK, []string{"upload 4 files", "not uploaded: data/."}},
		{"a Dockerfile wins", "new", "", "", map[string]string{"compose.yaml": web, "Dockerfile": unsent}, http.StatusOK, []string{"compose.yaml is not used"}},
		{"unless the file is chosen", "new", "compose.yaml", "", map[string]string{"compose.yaml": web, "Dockerfile": unsent, ".dockerignore": "*"},
			http.StatusOK, []string{"upload 3 files", "service web"}},
		{"or the project has services", "shop", "", "", map[string]string{"compose.yaml": web, "Dockerfile": unsent, ".dockerignore": "*"},
			http.StatusOK, []string{"upload 3 files", "service web"}},
		{"missing variables", "shop", "", "", map[string]string{"compose.yaml": secrets}, http.StatusOK, []string{"service web", "saved as project variables, unless someone sets them first. TOKEN USER Archive"}},
		{"variables in .env", "shop", "", "", map[string]string{"compose.yaml": secrets, ".env": "TOKEN=a\nUSER=b\n"}, http.StatusOK, []string{"service web"}},
		{"a README and a build", "shop", "", "", map[string]string{"compose.yaml": web + "  api:\n    build: api\n", "README.md": unsent, "api/Dockerfile": unsent, "api/package.json": unsent},
			http.StatusOK, []string{"service web", "service api", "may log more warnings"}},
		{"an unread include", "shop", "", "", map[string]string{"compose.yaml": web + "include: [db/stack.yaml]\n", "db/stack.yaml": unsent}, http.StatusOK, []string{later}},
		{"an unread label file", "shop", "", "", map[string]string{"compose.yaml": web + "    label_file: labels\n", "labels": unsent}, http.StatusOK, []string{later}},
		{"an unread label file and missing variables", "shop", "", "", map[string]string{"compose.yaml": secrets + "    label_file: labels\n", "labels": unsent}, http.StatusOK, []string{later, "TOKEN USER"}},
		{"an unread .env", "shop", "", "", map[string]string{"compose.yaml": secrets, ".env": unsent}, http.StatusOK, []string{later}},
		{"a sealed value decides", "shop", "", "", map[string]string{"compose.yaml": web + "    expose: [\"${SECRET}\"]\n    mem_limit: ${SECRET}\n"}, http.StatusOK, []string{later}},
		{"a sealed value has a default", "shop", "", "", map[string]string{"compose.yaml": web + "    mem_limit: ${SECRET:-64m}\n"}, http.StatusOK, []string{"service web"}},
		{"an invalid file", "shop", "", "", map[string]string{"compose.yaml": web + "    volumes: [./nginx.conf:/etc/nginx.conf]\n"}, http.StatusBadRequest, []string{"compose.yaml:5", "nginx.conf"}},
		{"a git-ignored folder", "new", "", "", map[string]string{"compose.yaml": web + "    volumes: [./db:/db, ./www:/www]\n", ".gitignore": "db\n", "db/a/rows": unsent, "www/a/page": unsent},
			http.StatusOK, []string{"db is replaced with the managed volume", "www is copied from the source"}},
	} {
		type file struct {
			Path string `json:"path"`
			Size int    `json:"size"`
		}
		var files []file
		for _, name := range slices.Sorted(maps.Keys(tt.files)) {
			files = append(files, file{name, 10})
		}
		maps.DeleteFunc(tt.files, func(_, text string) bool { return text == unsent })
		listing, err := json.Marshal(map[string]any{"files": files, "texts": tt.files})
		if err != nil {
			t.Fatal(err)
		}
		res, body := c.post(t, fsmtest.Secret, "/deploy/plan", formField{name: "project", value: tt.project}, formField{name: "compose", value: tt.compose},
			formField{name: "profile", value: tt.profile}, formField{name: "listing", value: string(listing)})
		check(t, tt.name, tt.status, res, body)
		wantText(t, tt.name, textOf(body), tt.texts...)
	}
}

func TestFailedDeploymentListsEveryProblemOfAComposeFile(t *testing.T) {
	c := newServicesCluster(t)
	_, d := c.submitPlan(t, fsmtest.Secret, "from=git&git=https://git.example.org/shop.git&project=shop")
	c.Must(t, fsm.DeploymentStart{ID: d.ID, Builder: "n1", Targets: []string{"n1"}}, fsm.DeploymentFail{ID: d.ID, Phase: fsm.PhasePullingSource,
		Failure: fsm.Failure{Code: errs.Invalid, Message: "compose.yaml:3: first problem\ncompose.yaml:9: second problem", LogTail: []string{"cloned"}}})
	_, body := c.get(t, "/deployments/"+d.ID)
	wantText(t, "the deployment", body, "first problem\ncompose.yaml:9: second problem\n</pre>")
}

func TestOnlyTheEnvFilesThatAComposeFileReadsAreUploaded(t *testing.T) {
	c := newServicesCluster(t)
	const listing = `{"files":[{"path":"compose.yaml","size":1},{"path":"kontiki.yaml","size":1},{"path":"used.env","size":1},{"path":"x.env","size":1}],
		"texts":{"compose.yaml":"services: {web: {image: a, env_file: [used.env]}}","kontiki.yaml":"project: shop\nenvironments: {live: {env_file: [used.env, x.env]}}"}}`
	_, body := c.post(t, c.tokenFor(t, fsm.Admin), "/deploy/plan", formField{name: "name", value: "x"}, formField{name: "listing", value: listing})
	if !strings.Contains(body, `data-send="0-2"`) {
		t.Errorf("the plan is\n%s", body)
	}
}
