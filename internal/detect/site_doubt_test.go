package detect

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// siteFiles is a tree in memory that counts the files that are read.
type siteFiles struct {
	texts map[string]string
	read  int
}

func (f *siteFiles) Names() []string { return slices.Collect(maps.Keys(f.texts)) }
func (f *siteFiles) Unbuilt() bool   { return false }
func (f *siteFiles) Heads(names ...string) (map[string]string, error) {
	f.read += len(names)
	return f.texts, nil
}

func TestSiteDoubt(t *testing.T) {
	const (
		flask   = "from flask import Flask"
		express = "const express = require('express')"
		form    = `<form method="post" action="/examples/send.php">`
		module  = `<script type="module" src="/main.js"></script>`
	)
	type tree = map[string]string
	for _, tt := range []struct {
		files tree
		want  string
	}{
		{tree{"send.php": "<?php"}, "send.php, which is PHP"},
		{tree{"forms/CONTACT.PHP": "<?php"}, "CONTACT.PHP"},
		{tree{"scripts/mail.php": "<?php"}, "mail.php"},
		{tree{"login.php": "<?php", "index.html": `<a href="login.php">`}, "login.php"},
		{tree{"examples/send.php": "<?php", "contact.html": form}, "send.php"},
		{tree{"backend/app.py": flask}, "app.py, which is Python"},
		{tree{"server.js": "require('http').createServer(f).listen(80)"}, "server.js, which is Node.js"},
		{tree{"package.json": "{}", "chat.js": express}, "chat.js"},
		{tree{"package.json": "{}", "src/server/db.ts": "import Fastify from 'fastify'"}, "db.ts"},
		{tree{"api/hello.js": "export default async function (req, res) {}"}, "hello.js"},
		{tree{"src/main/java/com/example/demo/App.java": "@SpringBootApplication"}, "App.java, which is Java"},
		{tree{"src/main/kotlin/com/example/App.kt": "import io.ktor.server.engine.*"}, "App.kt, which is Kotlin"},
		{tree{"src/main.rs": "use axum::Router;"}, "main.rs, which is Rust"},
		{tree{"Program.cs": "var builder = WebApplication.CreateBuilder(args);"}, "Program.cs, which is ASP.NET"},
		{tree{"lib/router.ex": "  use Plug.Router"}, "router.ex, which is Elixir"},
		{tree{"src/core.clj": "(:require [ring.adapter.jetty])"}, "core.clj, which is Clojure"},
		{tree{"app/Home.scala": "import play.api.mvc._"}, "Home.scala, which is Scala"},
		{tree{"cgi-bin/mail.pl": "use CGI;"}, "mail.pl, which is Perl"},
		{tree{"cgi-bin/count.cgi": "#!/bin/sh"}, "count.cgi"},
		{tree{"login.asp": ""}, "login.asp"},
		{tree{"index.html": "---\nlayout: home\n---\n"}, "Jekyll"},
		{tree{"_config.yml": "", "_posts/a.md": ""}, "Jekyll"},
		{tree{".eleventy.js": ""}, "Eleventy"},
		{tree{"hugo.toml": "", "content/a.md": ""}, "Hugo"},
		{tree{"config.toml": "", "content/a.md": "", "templates/page.html": ""}, "source of Zola"},
		{tree{"config.toml": "", "content/a.md": "", "themes/plain/theme.toml": ""}, "Hugo or Zola"},
		{tree{"index.html": `<link href="%PUBLIC_URL%/a.ico">`}, "Create React App"},
		{tree{"package.json": "{}", "index.html": module, "main.js": "import './style.css'\r\n"}, "a bundler"},
		{tree{"package.json": "{}", "index.html": module, "main.js": "import {\n  Scene\n} from \"three\";"}, "a bundler"},

		{tree{"package.json": "{}", "gulpfile.js": express, "webpack.config.js": express, "scripts/preview.js": express, "app.js": "document.title"}, ""},
		{tree{"requirements.txt": "", "run.py": "import http.server", "deploy.py": "import requests"}, ""},
		{tree{"examples/send.php": "<?php", "downloads/app.py": flask, "node_modules/a/server.js": express, ".github/a.php": ""}, ""},
		{tree{"hello.php": "<?php", "app.py": flask, "index.html": `<a download href="hello.php"><a href="./app.py">`}, ""},
		{tree{"package.json": "{}", "index.html": module, "main.js": "import a from './a.js'\nimport 'https://cdn.example/b'\nimport c from './c.css' with {type: 'css'}"}, ""},
		{tree{"package.json": "{}", "index.html": `<script type="importmap">` + module, "main.js": "import 'three'"}, ""},
		{tree{"src/lib.rs": "use wasm_bindgen::prelude::*;", "Player.cs": "using UnityEngine;", "index.cgi": "<html>"}, ""},
		{tree{"Hello.java": "class Hello {}"}, ""},
		{tree{"_config.yml": "theme: minima"}, ""},
		{tree{"hugo.toml": "", "content/a.md": "", "index.html": `<meta name="generator" content="Hugo">`}, ""},
	} {
		files := &siteFiles{texts: tree{"index.html": "hello"}}
		maps.Copy(files.texts, tt.files)
		doubt, err := SiteDoubt(files)
		if err != nil || (doubt == nil) != (tt.want == "") || doubt != nil && !strings.Contains(doubt.finding, tt.want) {
			t.Errorf("%v: got %+v, %v; want %q", tt.files, doubt, err, tt.want)
		}
	}
}

func TestSiteDoubtSuggestsOnlyBuildsThatExist(t *testing.T) {
	for name, want := range map[string]string{"send.php": "--build-auto", "Default.aspx": "add a Dockerfile", "main.ts": "add a Dockerfile"} {
		doubt, err := SiteDoubt(&siteFiles{texts: map[string]string{"index.html": "", "deno.json": "", name: "Deno.serve(handle)"}})
		if err != nil || doubt == nil || !strings.Contains(doubt.hint, want) {
			t.Errorf("%s: got %+v, %v; want %q", name, doubt, err, want)
		}
	}
}

// Reading any other file costs a pass over the archive.
func TestSiteDoubtReadsOnlyTheIndexOfAPlainSite(t *testing.T) {
	files := &siteFiles{texts: map[string]string{"index.html": "", "about.html": "", "app.js": "", "js/main.js": ""}}
	if doubt, err := SiteDoubt(files); doubt != nil || err != nil || files.read != 1 {
		t.Errorf("got %v, %v after reading %d files", doubt, err, files.read)
	}
}

func FuzzSiteDoubt(f *testing.F) {
	f.Add("a(\xff.php", "<?php", "<form action=a(\xff.php>")
	f.Fuzz(func(t *testing.T, name, text, index string) {
		if _, err := SiteDoubt(&siteFiles{texts: map[string]string{name: text, "index.html": index}}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAJekyllSiteWithAScriptIsNotRunAsPHP(t *testing.T) {
	doubt, err := SiteDoubt(&siteFiles{texts: map[string]string{"index.html": "---\n---", "hook.php": "<?php"}})
	if err != nil || doubt == nil || !strings.HasPrefix(doubt.hint, "to build the Jekyll site, add a Gemfile") {
		t.Errorf("got %+v, %v", doubt, err)
	}
}
