package detect

import (
	"path"
	"regexp"
)

// phpSettings configures PHP for production. php.ini-production is not used, because it also empties $_ENV and disables short open
// tags, which would publish the code of files that use them.
var phpSettings = []string{
	"RUN mkdir -p /etc/php.d && printf '%s\\n' display_errors=Off display_startup_errors=Off log_errors=On expose_php=Off zend.assertions=-1 " +
		"zend.exception_ignore_args=On output_buffering=4096 upload_max_filesize=32M post_max_size=32M >/etc/php.d/production.ini",
	"ENV PHP_INI_SCAN_DIR=:/etc/php.d",
	"RUN php -m | grep -q OPcache || docker-php-ext-enable opcache || true",
}

const (
	// privateFiles matches databases, dumps, keys, backups, and PHP code that the official image would send as text.
	privateFiles = `\.(sqlite\d?|s3db|db\d?|sdb|mdb|sql|dump|log|ini|inc|env|pem|key|bak|old|orig|swp|php[._]\w+|php\d|phtml|(?-i:PHP|Php))(-wal|-shm|-journal|\.gz|\.bz2|\.xz|\.zip)?$|~$`
	// projectFiles matches the configuration that is beside the code if the project's root is the document root.
	projectFiles = `\.(ya?ml|toml|neon|conf|cfg|cnf|lock|dist|sh|twig)$|^(Procfile|Dockerfile|Makefile)$|` +
		`^(config|settings|secrets?|credentials|database|db|auth|composer|package|package-lock)([._-]\w+)?\.(json|xml)$`
	// projectDirectories matches data in the directories that usually hold private files.
	projectDirectories = `^/(vendor/(.*\.(php|json)|composer/)|(config|db|database|private|secrets|var|logs?)/.*\.(json|xml|txt|csv|dat)$)`
)

// apacheSetup returns the instruction that makes Apache serve a directory on PORT, without the project's private files.
func (p *project) apacheSetup(root, source string) string {
	dir, private := path.Join(appDir, root), privateFiles
	// Each connection occupies a worker, so idle connections from the ingress are not kept.
	workers := p.workerCount(32<<20, 256)
	site := []string{"ServerName localhost", "KeepAlive Off", "MaxRequestWorkers " + workers, `SetEnvIf X-Forwarded-Proto ^https$ HTTPS=on`,
		"DocumentRoot " + dir, "<Directory " + dir + ">", "AllowOverride All", "Require all granted"}
	if root != "." {
		site = append(site, "FallbackResource /index.php")
	}
	site = append(site, "</Directory>", `RedirectMatch 404 /\.(?!well-known/)`)
	// On a host that serves the project's root, links may include the directory. Unlike an alias, a rewrite keeps the rules for the file's own URL.
	if name := regexp.QuoteMeta(root); root != "." && find(`^[ \t]*(RewriteRule) +\S+ +/?`+name+`/`, p.read(".htaccess")) != "" && !p.hasDir(path.Join(root, root)) {
		site = append(site, "RewriteEngine On", "RewriteCond "+dir+"/$1 -f", "RewriteRule ^/"+name+"/(.+) /$1 [PT]")
	}
	if root == "." {
		private += "|" + projectFiles
		site = append(site, "RedirectMatch 404 "+projectDirectories)
	}
	const file = `[^;,\n]*?(\w[\w.-]*)["']\s*[,);]`
	for _, name := range append(findAll(`sqlite:`+file, source), findAll(`SQLite3\(`+file, source)...) {
		if name != "memory" && path.Ext(name) != ".php" && len(private) < 1000 {
			private += "|^" + regexp.QuoteMeta(name) + "(-wal|-shm|-journal)?$"
		}
	}
	// Routes of the application may have these names. A <Files> section in .htaccess overrides the rule.
	site = append(site, `<FilesMatch "(?i)`+private+`">`, "AuthMerging And", `Require expr "! -f %{REQUEST_FILENAME}"`, "</FilesMatch>")
	// Debian's alias.conf maps /icons/ to Apache's own files. RedirectMatch needs the module itself.
	return `RUN a2enmod rewrite headers expires && rm -f /etc/apache2/mods-enabled/alias.conf && echo 'Listen ${PORT}' >/etc/apache2/ports.conf && printf '%s\n' ` + quote(site...) + " >/etc/apache2/sites-available/000-default.conf"
}
