name: Try the tarball
description: Starts the tarball's member with client threads, and writes to it from many clients

inputs:
  folder:
    description: The folder of the tarball
    required: true

runs:
  using: composite
  steps:
    - shell: bash
      env:
        FOLDER: ${{ inputs.folder }}
      run: |
        unpacked=$(mktemp -d)
        tar -xf "$FOLDER"/apus*.tar.gz --strip-components=1 -C "$unpacked"
        cd "$unpacked"
        bin/apus --io-threads=2 &
        trap 'kill $!' EXIT
        bin/apusctl --command-timeout=30s put ready yes
        seq 200 | xargs -P 16 -I N bin/apusctl put key/N value >/dev/null
        test "$(bin/apusctl get --prefix --print-value-only key/ | grep -c value)" = 200
