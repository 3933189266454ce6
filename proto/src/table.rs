//! Defines enums whose variants have an ID and a row of data.

/// Generates an enum with `ALL`, `id`, `of` and `row`. It is displayed and serialised as its ID.
macro_rules! table {
    ($(#[$doc:meta])* $name:ident: $row:ty; $($variant:ident $id:literal => $data:expr;)*) => {
        $(#[$doc])*
        ///
        /// Each variant has a row with its texts.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize)]
        pub enum $name { $(#[serde(rename = $id)] $variant,)* }

        impl $name {
            /// All variants, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name in documents and messages.
            pub fn id(self) -> &'static str {
                match self { $(Self::$variant => $id,)* }
            }

            /// Returns the variant with this ID.
            pub fn of(id: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|variant| variant.id() == id)
            }

            /// Returns its row of the table.
            pub fn row(self) -> $row {
                match self { $(Self::$variant => $data,)* }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.id())
            }
        }
    };
}
pub(crate) use table;
