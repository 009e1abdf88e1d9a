# Completion of weavectl, and of weave, its name for users of Weave Net
_weavectl() {
    # weavectl splits the line into words, and quotes the candidates: bash inserts them in place of $2 as they are.
    mapfile -t COMPREPLY < <(
        COMPLETE=bash _WEAVECTL_REPLACED=$2 weavectl -- "${COMP_LINE:0:COMP_POINT}" 2>/dev/null
    )
    if [[ ${COMPREPLY[0]-} == *[=/:] ]]; then
        compopt -o nospace
    fi
}
complete -o bashdefault -o nosort -F _weavectl weavectl weave
