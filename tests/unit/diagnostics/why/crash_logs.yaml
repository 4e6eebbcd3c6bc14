# Logs of crashes in the formats of common runtimes and servers. The key is what the first line has to contain.
"no Service db in": |
  Traceback (most recent call last):
    File "/app/main.py", line 9, in <module>
      conn = connect(dsn, timeout)
  psycopg2.OperationalError: could not translate host name "db" to address: Name or service not known
  (Background on this error at: https://example.org/e/20)
"variable DATABASE_URL, which is not set": |
  Traceback (most recent call last):
    File "<frozen os>", line 679, in __getitem__
  KeyError: 'DATABASE_URL'
  [2026-01-02 02:59:00 +0000] [7] [INFO] Worker exiting (pid: 7)
  [2026-01-02 02:59:00 +0000] [1] [ERROR] Worker (pid:7) exited with code 3
  [2026-01-02 02:59:00 +0000] [1] [ERROR] Reason: Worker failed to boot.
"ZeroDivisionError: division by zero": |
  config.local.py not found, using defaults
  Traceback (most recent call last):
    File "/app/main.py", line 9, in <module>
      share = missing / total
  ZeroDivisionError: division by zero
"no Service cache in": |
  Error: getaddrinfo ENOTFOUND cache
      at GetAddrInfoReqWrap.onlookup [as oncomplete] (node:dns:107:26) {
    code: 'ENOTFOUND',
    hostname: 'cache'
  }
  Node.js v20.11.0
"lacks a module or library: \"Error: Cannot find module 'express'": |
  node:internal/modules/cjs/loader:1147
    throw err;
  Error: Cannot find module 'express'
  Require stack:
  - /app/server.js
    code: 'MODULE_NOT_FOUND',
  Node.js v20.11.0
"no Service orders-db in": |
  2026-01-02T02:59:00Z ERROR 1 --- [main] o.s.boot.SpringApplication : Application run failed
  org.example.BeanCreationException: Error creating bean with name 'pool'
      at org.example.Main.main(Main.java:12)
  Caused by: java.net.UnknownHostException: orders-db
      ... 31 common frames omitted
"runs out of memory": |
  Exception in thread "main" java.lang.OutOfMemoryError: Java heap space
      at Main.main(Main.java:12)
"panic: assignment to entry in nil map": |
  panic: assignment to entry in nil map
  goroutine 1 [running]:
  main.main()
      /src/main.go:12 +0x2c
  exit status 2
"no Service queue in": |
  {"level":"fatal","msg":"startup","error":"dial tcp: lookup queue on 10.96.0.10:53: no such host"}
"the list is too short": |
  thread 'main' panicked at src/main.rs:4:5:
  the list is too short
  note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
"undefined method": |
  app.rb:3:in `run': undefined method `size' for nil (NoMethodError)
      from app.rb:9:in `<main>'
"Call to undefined function": |
  PHP Fatal error:  Uncaught Error: Call to undefined function mysqli_connect() in /app/index.php:3
  Stack trace:
  #0 {main}
    thrown in /app/index.php on line 3
"InvalidOperationException": |
  Unhandled exception. System.InvalidOperationException: Sequence contains no elements
     at Program.Main() in /src/Program.cs:line 5
"no Service backend in": |
  nginx: [emerg] host not found in upstream "backend" in /etc/nginx/conf.d/default.conf:9
"may not listen on port 80:": |
  2026/01/02 02:59:00 [emerg] 1#1: bind() to 0.0.0.0:80 failed (13: Permission denied)
"no permission for /var/cache/nginx/client_temp": |
  nginx: [warn] the "user" directive is ignored in /etc/nginx/nginx.conf:2
  nginx: [emerg] mkdir() "/var/cache/nginx/client_temp" failed (13: Permission denied)
"cannot parse a configuration file": |
  nginx: [emerg] unexpected "}" in /etc/nginx/nginx.conf:7
"maxmemroy": |
  *** FATAL CONFIG FILE ERROR (Redis 7.0.15) ***
  >>> 'maxmemroy 1gb'
  Bad directive or wrong number of arguments
"needs an empty data directory": |
  initdb: error: directory "/var/lib/postgresql/data" exists but is not empty
"connects to localhost:5432, which is its own pod": |
  psql: error: connection to server at "localhost" (::1), port 5432 failed: Connection refused
"credentials of container web are rejected": |
  ERROR 1045 (28000): Access denied for user 'shop'@'10.244.0.7' (using password: YES)
"has no executable curl": |
  /start.sh: line 3: curl: not found
"has no ServiceAccount token": |
  panic: open /var/run/secrets/kubernetes.io/serviceaccount/token: no such file or directory
"panic: index out of range": |
  dial tcp 127.0.0.1:5432: connect: connection refused
  connected to the database
  panic: index out of range
"variable DB_PASSWORD, which": |
  sh: 1: DB_PASSWORD: must be set
"variable TOKEN, which": |
  bash: line 1: TOKEN: unbound variable
"Probably: container web needs the environment variable PORT": |
  Traceback (most recent call last):
    File "/app/main.py", line 2, in <module>
      port = int(os.getenv("PORT"))
  TypeError: int() argument must be a string, a bytes-like object or a real number, not 'NoneType'
