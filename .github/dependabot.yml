version: 2
updates:
  - package-ecosystem: cargo
    directories: ["/", "/testing/fuzz", "/tools/book"]
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
    ignore:
      # Its encoding is the wire format: docs/decisions/001-bincode.md
      - dependency-name: bincode
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
