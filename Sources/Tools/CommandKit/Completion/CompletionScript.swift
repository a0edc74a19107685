// Scripts that ask the program itself what may come next.

enum CompletionScript {
  private static func function(_ names: [String]) -> String { "_\(names[0])_complete" }

  /// Bash splits words at `=`, and replaces only what stands behind it.
  static func bash(_ names: [String]) -> String {
    """
    # bash completion for \(names.joined(separator: " and "))
    \(function(names))() {
      local line=${COMP_LINE:0:COMP_POINT} entry current files=
      local -a words
      read -ra words <<< "$line"
      [[ $line == *[[:space:]] ]] && words+=("")
      current=${words[${#words[@]}-1]}
      COMPREPLY=()
      while IFS= read -r entry; do
        case $entry in
          :0) files=1 ;;
          :*) ;;
          *)
            entry=${entry%%$'\\t'*}
            [[ $COMP_WORDBREAKS == *=* && $current == --*=* ]] && entry=${entry#*=}
            COMPREPLY+=("$entry")
            ;;
        esac
      done < <(\(names[0]) __complete "${words[@]:1}" 2>/dev/null)
      if [[ -n $files && ${#COMPREPLY[@]} == 0 ]]; then
        compopt -o filenames 2>/dev/null
        [[ $current == --*=* ]] && current=${current#*=}
        mapfile -t COMPREPLY < <(compgen -f -- "$current")
      fi
    }
    complete -F \(function(names)) \(names.joined(separator: " "))

    """
  }

  static func zsh(_ names: [String]) -> String {
    """
    #compdef \(names.joined(separator: " "))
    \(function(names))() {
      local entry files=
      local -a candidates
      while IFS= read -r entry; do
        case $entry in
          :0) files=1 ;;
          :*) ;;
          *$'\\t'*) candidates+=("${${entry%%$'\\t'*}//:/\\\\:}:${entry#*$'\\t'}") ;;
          *) candidates+=("${entry//:/\\\\:}") ;;
        esac
      done < <(\(names[0]) __complete "${(@)words[2,CURRENT]}" 2>/dev/null)
      if (( ${#candidates} )); then
        _describe -V 'completions' candidates
      elif [[ -n $files ]]; then
        _files
      fi
    }
    # As a file that compinit has found, this is the function itself, and called for the first time.
    if [[ ${funcstack[1]} == _\(names[0]) ]]; then
      \(function(names)) "$@"
    else
      compdef \(function(names)) \(names.joined(separator: " "))
    fi

    """
  }

  static func fish(_ names: [String]) -> String {
    let commands = names.map { "complete -c \($0) -f -a '(\(function(names)))'\n" }.joined()
    return """
      # fish completion for \(names.joined(separator: " and "))
      function \(function(names))
        set -l words (commandline -opc) (commandline -ct)
        set -l entries (\(names[0]) __complete $words[2..-1] 2>/dev/null)
        if test (count $entries) -eq 1 -a "$entries[1]" = :0
          __fish_complete_path (commandline -ct)
        else
          string match -v -r '^:' -- $entries
        end
      end

      """ + commands
  }
}
