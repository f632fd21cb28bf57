package cmd

import (
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestConfigDockerfile(t *testing.T) {
	dir := siteFolder(t, map[string]string{"requirements.txt": "flask", "Procfile": "web: gunicorn app:app", "kontiki.yaml": "port: 5000", ".gitignore": "uv.lock", "uv.lock": ""})
	code, out, messages := kontiki(t, "config", "dockerfile", dir)
	if code != cli.ExitOK || !strings.HasPrefix(out, "# Generated") || !strings.Contains(out, "EXPOSE 5000\n") || !strings.Contains(messages, "pip (requirements.txt)") {
		t.Errorf("exit code %d:\n%s\n%s", code, out, messages)
	}
}

func TestUnrecognizedFolderIsRefusedBeforeUpload(t *testing.T) {
	node := &fakeNode{t: t}
	server := httptest.NewServer(node)
	defer server.Close()
	for name, says := range map[string]string{"notes.txt": "looked for package.json, requirements.txt", "requirements.txt": "found a Python project, but no start command"} {
		code, _, messages := kontiki(t, "deploy", siteFolder(t, map[string]string{name: "x"}), "-p", "shop", "--server", server.URL)
		if code != cli.ExitDeployment || !strings.Contains(messages, says) || node.plan != "" || node.archive != nil {
			t.Errorf("%s: exit code %d: %s", name, code, messages)
		}
	}
}

func TestConfigDockerfileSeesTheVariablesOfTheProjectFile(t *testing.T) {
	for warns, file := range map[bool]string{true: "port: 5000", false: "env: {DATABASE_URL: 'postgres://db/app'}"} {
		code, _, messages := kontiki(t, "config", "dockerfile", siteFolder(t, map[string]string{
			"kontiki.yaml": file,
			"package.json": `{"scripts": {"start": "node server.js"}, "dependencies": {"better-sqlite3": "11"}}`,
			"server.js":    `new Database(process.env.DATABASE_URL || "app.db"); app.listen(process.env.PORT)`,
		}))
		if code != cli.ExitOK || strings.Contains(messages, "app.db") != warns {
			t.Errorf("%s: exit code %d:\n%s", file, code, messages)
		}
	}
}
