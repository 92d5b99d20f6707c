//! A macro for enums whose variants have a command-line name and a description, taken from their identifiers and doc comments.

/// Defines a field-less enum with `ALL`, `statement`, `Display` (in kebab case) and `FromStr` (in any usual spelling).
///
/// `New = Old` keeps the released name of a variant working in `FromStr`, for scenario files. Variants that were merged have several.
macro_rules! named {
    ($(#[$meta:meta])* $vis:vis enum $name:ident { $($(#[doc = $doc:literal])* $variant:ident $(= $former:ident)*,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        $vis enum $name {
            $($(#[doc = $doc])* $variant,)*
        }

        impl $name {
            /// All variants, in order.
            pub const ALL: [$name; [$(stringify!($variant)),*].len()] = [$($name::$variant),*];

            /// Returns the description of the variant. For a rule, that is the first paragraph of its documentation.
            #[cfg(any(test, feature = "simulation"))]
            pub const fn statement(self) -> &'static str {
                $crate::proto::simulation::named::first_paragraph(self.doc())
            }

            /// Returns the whole doc comment of the variant, without line breaks.
            #[cfg(any(test, feature = "simulation"))]
            const fn doc(self) -> &'static str {
                match self {
                    $($name::$variant => concat!($($doc),*),)*
                }
            }
        }

        /// Writes the name in kebab case.
        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(&$crate::proto::simulation::named::kebab(&format!("{self:?}")))
            }
        }

        /// Accepts any usual spelling of the name. The error lists all names.
        impl std::str::FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let plain = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
                $($(if plain(stringify!($former)) == plain(text) {
                    return Ok($name::$variant);
                })*)*
                $name::ALL.into_iter().find(|one| plain(&format!("{one:?}")) == plain(text)).ok_or_else(|| {
                    let all: Vec<String> = $name::ALL.iter().map(ToString::to_string).collect();
                    format!("{text:?} is none of {}", all.join(", "))
                })
            }
        }
    };
}

pub(crate) use named;

/// Returns a doc comment up to the label "Without it:", or all of it if there is no such label.
///
/// The lines of `doc` are joined without line breaks, so the label is the only sign of where the second paragraph begins.
#[cfg(any(test, feature = "simulation"))]
pub(crate) const fn first_paragraph(doc: &str) -> &str {
    let mut rest = doc.as_bytes();
    while let [_, after @ ..] = rest {
        if starts_with(rest, b"Without it:") {
            break;
        }
        rest = after;
    }
    let (paragraph, _) = doc.split_at(doc.len() - rest.len());
    paragraph.trim_ascii()
}

/// The method of slices with this name is not `const`.
#[cfg(any(test, feature = "simulation"))]
const fn starts_with(text: &[u8], prefix: &[u8]) -> bool {
    if text.len() < prefix.len() {
        return false;
    }
    let mut index = 0;
    while index < prefix.len() {
        if text[index] != prefix[index] {
            return false;
        }
        index += 1;
    }
    true
}

/// Converts `CamelCase` to `camel-case`.
pub(crate) fn kebab(camel: &str) -> String {
    let mut kebab = String::with_capacity(camel.len() + 4);
    for letter in camel.chars() {
        if letter.is_ascii_uppercase() && !kebab.is_empty() {
            kebab.push('-');
        }
        kebab.push(letter.to_ascii_lowercase());
    }
    kebab
}
