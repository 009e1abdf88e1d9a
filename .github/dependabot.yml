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
      # Its version selects a variant; later ones add Unicode tables.
      - dependency-name: idna_adapter
      # Released functions take or return their types. Below 1.0, a minor version is a break too.
      - dependency-name: jiff
        update-types: [version-update:semver-major, version-update:semver-minor]
      - dependency-name: netlink-packet-core
        update-types: [version-update:semver-major, version-update:semver-minor]
      - dependency-name: netlink-sys
        update-types: [version-update:semver-major, version-update:semver-minor]
      - dependency-name: nix
        update-types: [version-update:semver-major, version-update:semver-minor]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
