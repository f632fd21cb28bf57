//go:build faults

package deploy

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/systemtest/harness"
)

const javaServer = `import com.sun.net.httpserver.HttpServer;

public class Main {
	public static void main(String[] args) throws Exception {
		HttpServer server = HttpServer.create(new java.net.InetSocketAddress(Integer.parseInt(System.getenv("PORT"))), 0);
		server.createContext("/", exchange -> {
			byte[] body = ("java at " + System.getenv("KONTIKI_PUBLIC_HOST")).getBytes();
			exchange.sendResponseHeaders(200, body.length);
			exchange.getResponseBody().write(body);
			exchange.close();
		});
		server.start();
	}
}`

// The plugins have the versions of Debian 12.
const mavenProject = `<project><modelVersion>4.0.0</modelVersion><groupId>org.example</groupId><artifactId>shop</artifactId><version>1</version>
<properties><maven.compiler.release>17</maven.compiler.release></properties>
<build><plugins>
<plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.0</version></plugin>
<plugin><artifactId>maven-compiler-plugin</artifactId><version>3.10.1</version></plugin>
<plugin><artifactId>maven-surefire-plugin</artifactId><version>2.22.3</version></plugin>
<plugin><artifactId>maven-jar-plugin</artifactId><version>3.3.0</version>
<configuration><archive><manifest><mainClass>Main</mainClass></manifest></archive></configuration></plugin>
</plugins></build></project>`

const rustServer = `use std::io::{Read, Write};

fn main() {
	for mut stream in std::net::TcpListener::bind("0.0.0.0:3000").unwrap().incoming().flatten() {
		let _ = stream.read(&mut [0; 8192]);
		let _ = write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{}", greeting::TEXT.len(), greeting::TEXT);
	}
}`

func TestJavaAndRustDeployWithoutADockerfile(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	engine, c := o.Engines[0], harness.StartCluster(t, 1, o)
	(&harness.Application{Engines: o.Engines}).LogContainersOnFailure(t)
	dirs := map[string]string{"maven": t.TempDir(), "gradle": t.TempDir(), "rust": t.TempDir()}
	deploy := func(t *testing.T, project, want string, files map[string]string) {
		t.Helper()
		harness.ChangeFiles(t, dirs[project], files)
		c.AsDeveloper(t, "deploy", dirs[project], "-p", project)
		c.AwaitServing(t, harness.Host(project), "/", want)
	}
	harness.ImportToolchain(t, engine, "java", "maven:3-eclipse-temurin-17", "gradle:8-jdk17", "eclipse-temurin:17-jre")
	t.Run("Maven", func(t *testing.T) {
		deploy(t, "maven", "java at "+harness.Host("maven"), map[string]string{"pom.xml": mavenProject, "src/main/java/Main.java": javaServer})
	})
	t.Run("Gradle", func(t *testing.T) {
		deploy(t, "gradle", "java at "+harness.Host("gradle"), map[string]string{".java-version": "17", "src/main/java/Main.java": javaServer,
			"build.gradle": "apply plugin: 'application'\nmainClassName = 'Main'\n"})
	})
	t.Run("Rust", func(t *testing.T) {
		harness.ImportToolchain(t, engine, "rust", "rust:1-trixie")
		harness.ImportRuntimes(t, engine, "", "debian:trixie-slim")
		const version = "\nversion = \"0.1.0\"\nedition = \"2021\"\n"
		deploy(t, "rust", "rust v1", map[string]string{"Cargo.toml": `[package]` + "\n" + `name = "shop"` + version + "[dependencies]\ngreeting = { path = \"greeting\" }\n", "src/main.rs": rustServer,
			"greeting/Cargo.toml": `[package]` + "\n" + `name = "greeting"` + version, "greeting/src/lib.rs": `pub const TEXT: &str = "rust v1";`})
		// The build cache must not hide a change.
		deploy(t, "rust", "rust v2", map[string]string{"greeting/src/lib.rs": `pub const TEXT: &str = "rust v2";`})
	})
}

// djangoNotes stores the query of a request in SQLite, and responds with all that are stored.
const djangoNotes = `from django.db import connection
from django.http import HttpResponse
from django.urls import path

def notes(request):
    with connection.cursor() as c:
        c.execute("create table if not exists notes (text unique)")
        for text in request.GET:
            c.execute("insert or ignore into notes values (%s)", [text])
        return HttpResponse("notes: " + " ".join(row[0] for row in c.execute("select text from notes order by 1").fetchall()))

urlpatterns = [path("", notes)]
`

// A database in its own directory gets a volume. For one beside the code, the plan and the status warn, and their steps keep the data.
func TestSQLiteSurvivesRedeployments(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	c := harness.StartCluster(t, 1, o)
	(&harness.Application{Engines: o.Engines}).LogContainersOnFailure(t)
	harness.ImportRuntimes(t, o.Engines[0], "python", "python:3.11", "python:3.11-slim")
	dir := harness.CopyStack(t, "django", map[string]string{"shop/urls.py": djangoNotes})
	deploy := func(project, database, config, want string, flags ...string) string {
		t.Helper()
		harness.ChangeFiles(t, dir, map[string]string{"kontiki.yaml": "stop_grace: 2s\n" + config, "shop/settings.py": "from pathlib import Path\nBASE_DIR = Path(__file__).parent.parent\n" +
			"SECRET_KEY = 'x'\nALLOWED_HOSTS = ['*']\nROOT_URLCONF = 'shop.urls'\nDATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': " + database + "}}\n"})
		out := c.AsDeveloper(t, append([]string{"deploy", dir, "-p", project, "--yes"}, flags...)...)
		if !strings.Contains(out, want) {
			t.Fatalf("%q is missing from:\n%s", want, out)
		}
		return out
	}
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	// step runs the command in a numbered step of a warning.
	work, env := t.TempDir(), c.CLIUser(t, c.Nodes[0], c.Token).Env
	step := func(warning, start string) {
		t.Helper()
		_, command, _ := strings.Cut(warning, start)
		command, _, _ = strings.Cut(command, "\n")
		command, _, _ = strings.Cut(command, "; (")
		if command == "" {
			t.Fatalf("%q is missing from:\n%s", start, warning)
		}
		if strings.HasPrefix(command, "kontiki volume import") {
			command += " --yes"
		}
		script := harness.Script{Text: strings.Replace(command, "kontiki", binary, 1)}
		script.Run(t, work, env...)
	}
	const besideCode, ownDirectory = `BASE_DIR / "db.sqlite3"`, `BASE_DIR / "var" / "store" / "db.sqlite3"`
	const save, load = "(1) before you deploy, run ", "(3) run "

	deploy("old", besideCode, "", "A volume there would hide code")
	c.AwaitServing(t, harness.Host("old"), "/?first", "notes: first")

	deploy("new", ownDirectory, "", "a volume keeps the SQLite database in /app/var/store")
	c.AwaitServing(t, harness.Host("new"), "/?first", "notes: first")
	deploy("new", ownDirectory+" ", "", "a volume keeps the SQLite database in /app/var/store")
	c.AwaitServing(t, harness.Host("new"), "/?second", "notes: first second")

	harness.ChangeFiles(t, dir, map[string]string{"var/store/.keep": ""})
	deploy("live", ownDirectory, "image_volumes: fresh", "Deployed #1")
	c.AwaitServing(t, harness.Host("live"), "/?first", "notes: first")
	warning := deploy("live", ownDirectory, "", "including by this deployment", "--dry-run")
	step(warning, save)
	deploy("live", ownDirectory, `volumes: ["store:/app/var/store"]`, "Deployed #2")
	step(warning, load)
	c.AwaitServing(t, harness.Host("live"), "/?second", "notes: first second")

	harness.Await(t, "the status reports the database", 6*time.Minute, func() error {
		if status := c.AsDeveloper(t, "status", "old"); !strings.Contains(status, "loses when the container is replaced or stopped: /app/db.sqlite3") {
			return errors.New(status)
		}
		return nil
	})
	if status := c.AsDeveloper(t, "status", "new"); strings.Contains(status, "outside its volumes") {
		t.Errorf("a database in a volume is reported:\n%s", status)
	}
	warning = deploy("old", besideCode, "", "including by this deployment", "--dry-run")
	step(warning, save)
	deploy("old", besideCode, `volumes: ["data:/data"]`, "Deployed #2")
	step(warning, load)
	deploy("old", `"/data/db.sqlite3"`, `volumes: ["data:/data"]`, "Deployed #3")
	c.AwaitServing(t, harness.Host("old"), "/?second", "notes: first second")
}

// Applications without a Dockerfile or build settings are deployed after their database is added, and before.
func TestGeneratedBuildsBesideAnAttachedDatabase(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	c := harness.StartCluster(t, 1, o)
	(&harness.Application{Engines: o.Engines}).LogContainersOnFailure(t)
	harness.ImportRuntimes(t, o.Engines[0], "python", "python:3.11", "python:3.11-slim")
	harness.ImportImage(t, o.Engines[0], "postgres", "postgres:17-bookworm")
	const settings = "import os\nfrom pathlib import Path\nBASE_DIR = Path(__file__).parent.parent\nSECRET_KEY = 'x'\nALLOWED_HOSTS = ['*']\nROOT_URLCONF = 'shop.urls'\n" +
		"DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'data' / 'db.sqlite3'}}\n"
	const connects = "import os, socket, urllib.parse\nurl = urllib.parse.urlparse(os.environ['DATABASE_URL'])\nsocket.create_connection((url.hostname, url.port))\n"
	dir := harness.CopyStack(t, "django", map[string]string{"shop/urls.py": djangoNotes, "shop/settings.py": settings, "connect.py": connects})
	deploy := func(project string, want ...string) {
		t.Helper()
		harness.WantText(t, c.AsDeveloper(t, "deploy", dir, "-p", project, "--yes"), want...)
	}

	c.AsDeveloper(t, "db", "add", "after", "postgres")
	for i, project := range []string{"after", "before"} {
		deploy(project, "a volume keeps the SQLite database", fmt.Sprint("Deployed #", 2-i))
		c.AwaitServing(t, harness.Host(project), "/?first", "notes: first")
	}
	c.AsDeveloper(t, "db", "add", "before", "postgres")
	harness.ChangeFiles(t, dir, map[string]string{"shop/settings.py": settings + "URL = os.environ.get('DATABASE_URL')\n", "Procfile": "release: python connect.py\n"})
	for _, project := range []string{"after", "before"} {
		deploy(project, "is kept, although DATABASE_URL is set", "Deployed #3")
		c.AwaitServing(t, harness.Host(project), "/?second", "notes: first second")
	}
}
