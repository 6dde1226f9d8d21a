//! A pair of functions that replace the strings of a column with numbers, and restore them later in the same query.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringBuilder, UInt32Builder};
use arrow::datatypes::{DataType, Field, FieldRef, UInt32Type};
use datafusion::common::{HashMap, internal_datafusion_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use parking_lot::RwLock;

/// Equal strings get equal codes, and NULL stays NULL. It holds each distinct string until the query ends.
#[derive(Debug, Default, Clone)]
pub struct StringCodes(Arc<RwLock<Strings>>);

#[derive(Debug, Default)]
struct Strings {
    codes: HashMap<Arc<str>, u32>,
    by_code: Vec<Arc<str>>,
}

impl StringCodes {
    /// There must be fewer than 2³² distinct strings.
    pub fn encode(&self, strings: Expr) -> Expr {
        self.function(Direction::Encode).call(vec![strings])
    }

    pub fn decode(&self, codes: Expr) -> Expr {
        self.function(Direction::Decode).call(vec![codes])
    }

    fn function(&self, direction: Direction) -> ScalarUDF {
        let signature = Signature::any(1, Volatility::Immutable);
        ScalarUDF::new_from_impl(Conversion { codes: self.clone(), direction, signature })
    }

    fn codes_of(&self, strings: &dyn Array) -> ArrayRef {
        let mut known = self.0.write();
        let mut codes = UInt32Builder::with_capacity(strings.len());
        for string in strings.as_string::<i32>() {
            codes.append_option(string.map(|string| known.intern(string)));
        }
        Arc::new(codes.finish())
    }

    fn strings_of(&self, codes: &dyn Array) -> DfResult<ArrayRef> {
        let known = self.0.read();
        let mut strings = StringBuilder::with_capacity(codes.len(), 0);
        for code in codes.as_primitive::<UInt32Type>() {
            strings.append_option(code.map(|code| known.string(code)).transpose()?);
        }
        Ok(Arc::new(strings.finish()))
    }
}

impl Strings {
    fn intern(&mut self, string: &str) -> u32 {
        if let Some(code) = self.codes.get(string) {
            return *code;
        }
        let code = self.by_code.len() as u32;
        let string = Arc::<str>::from(string);
        self.by_code.push(Arc::clone(&string));
        self.codes.insert(string, code);
        code
    }

    fn string(&self, code: u32) -> DfResult<&str> {
        let string = self.by_code.get(code as usize);
        Ok(string.ok_or_else(|| internal_datafusion_err!("no string has the code {code}"))?)
    }
}

impl PartialEq for StringCodes {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for StringCodes {}

impl Hash for StringCodes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Direction {
    Encode,
    Decode,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Conversion {
    codes: StringCodes,
    direction: Direction,
    signature: Signature,
}

impl ScalarUDFImpl for Conversion {
    fn name(&self) -> &str {
        match self.direction {
            Direction::Encode => "__code_of_string",
            Direction::Decode => "__string_of_code",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(match self.direction {
            Direction::Encode => DataType::UInt32,
            Direction::Decode => DataType::Utf8,
        })
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::new(Field::new(self.name(), self.return_type(&[])?, args.arg_fields[0].is_nullable())))
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let values = call.args.swap_remove(0).into_array(call.number_rows)?;
        Ok(ColumnarValue::Array(match self.direction {
            Direction::Encode => self.codes.codes_of(&values),
            Direction::Decode => self.codes.strings_of(&values)?,
        }))
    }
}
