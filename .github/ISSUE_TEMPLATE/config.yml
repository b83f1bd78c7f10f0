# Questions fit neither form, so blank issues are allowed. GitHub adds a link to SECURITY.md.
blank_issues_enabled: true
