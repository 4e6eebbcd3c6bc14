image: example.org/website-operator:0.1.0
migrationImage: example.org/website-migrate:0.1.0
apiKey: change-me
